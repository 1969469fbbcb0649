// Controller is a Kubernetes controller whose replicas each reconcile the objects of their shards.
// See docs/guides/sharded-controller.md.
package main

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"

	"github.com/go-logr/logr"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/controller"

	coterie "coterie.dev/client/go"
	"coterie.dev/examples/controller/sharding"
)

const (
	// shardCount gives ten shards each to six replicas. A group's count cannot change.
	shardCount = 60
	// workers is how many reconciles one replica runs at once.
	workers = 4
)

func main() {
	group := flag.String("group", "greeter", "the Coterie group in which the replicas divide the objects")
	namespace := flag.String("namespace", "", "the namespace to watch (default all)")
	var level slog.Level
	flag.TextVar(&level, "log-level", slog.LevelInfo, "debug also logs the start and end of each reconcile")
	flag.Parse()

	logs := slog.NewJSONHandler(os.Stderr, &slog.HandlerOptions{Level: level})
	slog.SetDefault(slog.New(logs))
	ctrl.SetLogger(logr.FromSlogHandler(logs))

	if err := run(ctrl.SetupSignalHandler(), *group, *namespace); err != nil {
		slog.Error("controller failed", "error", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, group, namespace string) error {
	mgr, err := ctrl.NewManager(ctrl.GetConfigOrDie(), ctrl.Options{
		Scheme:                 newScheme(),
		Cache:                  cache.Options{DefaultNamespaces: map[string]cache.Config{namespace: {}}},
		HealthProbeBindAddress: ":8081",
	})
	if err != nil {
		return fmt.Errorf("create the manager: %w", err)
	}
	reconciler := &GreetingReconciler{Client: mgr.GetClient(), APIReader: mgr.GetAPIReader(), Pod: os.Getenv("POD_NAME")}

	sidecar, err := coterie.FromEnv()
	if err != nil {
		return fmt.Errorf("connect to the sidecar: %w", err)
	}
	defer sidecar.Close()

	shards, err := sharding.Add(ctx, mgr, sidecar.Group(group), shardCount, &Greeting{}, &GreetingList{})
	if err != nil {
		return err
	}
	err = ctrl.NewControllerManagedBy(mgr).
		For(&Greeting{}).
		WatchesRawSource(shards.Source()).
		WithOptions(controller.Options{MaxConcurrentReconciles: workers}).
		Complete(shards.Reconciler(reconciler))
	if err != nil {
		return fmt.Errorf("create the controller: %w", err)
	}

	return mgr.Start(ctx)
}
