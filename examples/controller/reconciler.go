package main

import (
	"context"
	"time"

	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	coterie "coterie.dev/client/go"
	"coterie.dev/examples/controller/sharding"
)

// GreetingReconciler writes each Greeting's message into its status.
type GreetingReconciler struct {
	Client    client.Client // reads from the cache
	APIReader client.Reader // reads from the API server
	Pod       string
}

// Reconcile must run inside [sharding.Shards.Reconciler].
func (r *GreetingReconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	// If a stale cache hides work, the event that updates the cache causes another reconcile.
	var cached, greeting Greeting
	if err := r.Client.Get(ctx, request.NamespacedName, &cached); err != nil || cached.isReconciled() {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}

	// The cache may lack the former owner's last write.
	if err := r.APIReader.Get(ctx, request.NamespacedName, &greeting); err != nil || greeting.isReconciled() {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if err := work(ctx, greeting.Spec.WorkSeconds); err != nil {
		return ctrl.Result{}, err
	}
	// The shard is held after the read, so any write of a later owner makes the update conflict.
	if !sharding.FromContext(ctx).IsHeld() {
		return ctrl.Result{}, coterie.ErrOwnershipEnded
	}

	ctrl.LoggerFrom(ctx).Info("updating status", "generation", greeting.Generation)
	greeting.Status = GreetingStatus{
		Message:            "Hello, " + greeting.Spec.Recipient,
		ReconciledBy:       r.Pod,
		ObservedGeneration: greeting.Generation,
	}
	return ctrl.Result{}, client.IgnoreNotFound(r.Client.Status().Update(ctx, &greeting))
}

// work stands for the slow part of a real reconcile, which must end when ctx does.
func work(ctx context.Context, seconds int32) error {
	ctrl.LoggerFrom(ctx).V(1).Info("working", "seconds", seconds)
	select {
	case <-time.After(time.Duration(seconds) * time.Second):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
