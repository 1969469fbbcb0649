package sharding

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache/informertest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	coterie "coterie.dev/client/go"
	"coterie.dev/client/go/coterietest"
)

var key = client.ObjectKey{Namespace: "default", Name: "settings"}

func init() { log.SetLogger(logr.Discard()) }

// silentCache holds one object and sends no events, so only the gain of a shard causes a reconcile.
type silentCache struct {
	informertest.FakeInformers
	store client.Client
}

func newSilentCache(*rest.Config, cache.Options) (cache.Cache, error) {
	object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: key.Name}}
	return &silentCache{store: fake.NewClientBuilder().WithObjects(object).Build()}, nil
}

func (c *silentCache) IndexField(_ context.Context, object client.Object, field string, values client.IndexerFunc) error {
	return fake.AddIndex(c.store, object, field, values)
}

func (c *silentCache) List(ctx context.Context, list client.ObjectList, options ...client.ListOption) error {
	return c.store.List(ctx, list, options...)
}

// call is a reconcile that runs until the test ends it.
type call struct {
	ctx context.Context
	key client.ObjectKey
	end chan reconcile.Func
}

func (c call) finish(result reconcile.Result, err error) {
	c.end <- func(context.Context, reconcile.Request) (reconcile.Result, error) { return result, err }
}

// replica is a real manager, whose controller has one worker.
type replica struct {
	*Shards
	calls chan call
	stop  context.CancelFunc
}

func newManager(t *testing.T) manager.Manager {
	// No test makes a request to the API server.
	config := &rest.Config{Host: "127.0.0.1:0"}
	mgr, err := manager.New(config, manager.Options{NewCache: newSilentCache, Metrics: server.Options{BindAddress: "0"}})
	must(t, err)
	return mgr
}

func addShards(t *testing.T, mgr manager.Manager, group *coterie.Group) *Shards {
	const count = 4
	shards, err := Add(t.Context(), mgr, group, count, &corev1.ConfigMap{}, &corev1.ConfigMapList{})
	must(t, err)
	return shards
}

func newReplica(t *testing.T, sidecar *coterietest.Sidecar, sources ...source.Source) *replica {
	mgr, calls := newManager(t), make(chan call, 10)
	shards := addShards(t, mgr, sidecar.Client().Group("controller"))
	inner := reconcile.Func(func(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
		running := call{ctx, request.NamespacedName, make(chan reconcile.Func)}
		calls <- running
		select {
		case end := <-running.end:
			return end(ctx, request)
		case <-t.Context().Done():
			return reconcile.Result{}, nil
		}
	})

	sharded, err := controller.New("test", mgr, controller.Options{Reconciler: shards.Reconciler(inner), SkipNameValidation: new(true)})
	must(t, err)
	for _, each := range append(sources, shards.Source()) {
		must(t, sharded.Watch(each))
	}

	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan error)
	go func() { stopped <- mgr.Start(ctx) }()
	t.Cleanup(func() { must(t, <-stopped) })
	return &replica{shards, calls, stop}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, holds func() bool) {
	t.Helper()
	condition := func(context.Context) (bool, error) { return holds(), nil }
	must(t, wait.PollUntilContextTimeout(t.Context(), time.Millisecond, 20*time.Second, true, condition))
}

func (r *replica) awaitCall(t *testing.T, want client.ObjectKey) call {
	t.Helper()
	eventually(t, func() bool { return len(r.calls) > 0 })
	running := <-r.calls
	if running.key != want {
		t.Fatalf("reconciles %v, want %v", running.key, want)
	}
	return running
}

func (r *replica) drops(key client.ObjectKey) bool {
	inner := reconcile.Func(func(context.Context, reconcile.Request) (reconcile.Result, error) {
		return reconcile.Result{}, errors.New("called")
	})
	result, err := r.Reconciler(inner).Reconcile(context.Background(), reconcile.Request{NamespacedName: key})
	return result.IsZero() && err == nil
}

func TestAStoppingReplicaFinishesItsReconcileBeforeTheNextGetsTheObject(t *testing.T) {
	sidecar := coterietest.Start(t)
	former := newReplica(t, sidecar)
	running := former.awaitCall(t, key)
	_, err := former.group.Configure(t.Context(), coterie.GroupConfig{ReleaseTimeout: new(time.Minute)})
	must(t, err)
	next := newReplica(t, sidecar)

	former.stop()
	idleShard := &next.latest[(next.shardOf(key)+1)%len(next.latest)]
	eventually(t, func() bool { return idleShard.Load() != nil && former.drops(key) })

	must(t, running.ctx.Err())
	if !FromContext(running.ctx).IsHeld() || !next.drops(key) {
		t.Fatal("the shard has moved during the reconcile")
	}
	running.finish(reconcile.Result{}, nil)
	next.awaitCall(t, key)
}

func TestALostShardCancelsItsReconcileAndIsEnqueuedWhenItReturns(t *testing.T) {
	replica := newReplica(t, coterietest.Start(t))
	running := replica.awaitCall(t, key)
	owner, err := replica.group.Owner(t.Context(), key.String())
	must(t, err)

	_, err = replica.group.Evict(t.Context(), owner.Member.ID, "as after a pause")
	must(t, err)
	eventually(t, func() bool { return running.ctx.Err() != nil })
	if FromContext(running.ctx).IsHeld() {
		t.Fatal("the lost shard is held")
	}

	running.finish(reconcile.Result{}, nil)
	if token := FromContext(replica.awaitCall(t, key).ctx).Token(); token <= owner.Token {
		t.Fatalf("token %d follows %d", token, owner.Token)
	}
}

func TestAReplicaIsUnreadyAndTakesNoShardsUntilAllItsSourcesHaveStarted(t *testing.T) {
	sidecar := coterietest.Start(t)
	synced, finishSync := context.WithCancel(t.Context())
	slow := newReplica(t, sidecar, source.Func(func(context.Context, requestQueue) error {
		<-synced.Done()
		return nil
	}))

	healthy := newReplica(t, sidecar)
	healthy.awaitCall(t, key).finish(reconcile.Result{}, nil)
	if slow.checkStarted(nil) == nil {
		t.Fatal("a replica that cannot reconcile is ready")
	}

	finishSync()
	healthy.stop()
	slow.awaitCall(t, key)
	must(t, slow.checkStarted(nil))
}

func TestAChangeOvertakesTheObjectsOfAGainedShard(t *testing.T) {
	replica := newReplica(t, coterietest.Start(t))
	replica.awaitCall(t, key).finish(reconcile.Result{}, nil)
	busy, changed := client.ObjectKey{Name: "busy"}, client.ObjectKey{Name: "changed"}
	eventually(t, func() bool { return !replica.drops(busy) && !replica.drops(changed) })
	replica.queue.Add(reconcile.Request{NamespacedName: busy})
	running := replica.awaitCall(t, busy)

	must(t, replica.enqueue(t.Context(), replica.shardOf(key)))
	replica.queue.Add(reconcile.Request{NamespacedName: changed})
	eventually(t, func() bool { return replica.queue.Len() == 2 })
	running.finish(reconcile.Result{}, nil)

	replica.awaitCall(t, changed).finish(reconcile.Result{}, nil)
	replica.awaitCall(t, key)
}

func TestAnErrorOrARequeueCausesAnotherReconcile(t *testing.T) {
	replica := newReplica(t, coterietest.Start(t))

	replica.awaitCall(t, key).finish(reconcile.Result{}, errors.New("failed"))
	replica.awaitCall(t, key).finish(reconcile.Result{RequeueAfter: time.Millisecond}, nil)
	replica.awaitCall(t, key)
}

func TestTwoControllersOfOneManagerCanShardTheSameKind(t *testing.T) {
	mgr, sidecar := newManager(t), coterietest.Start(t).Client()

	addShards(t, mgr, sidecar.Group("first"))
	addShards(t, mgr, sidecar.Group("second"))
}
