package sharding

import (
	"context"
	"errors"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	coterie "coterie.dev/client/go"
	"coterie.dev/client/go/coterietest"
)

var key = client.ObjectKey{Namespace: "default", Name: "settings"}

// replica has one object in its cache. The test plays its controller.
type replica struct {
	*Shards
	t    *testing.T
	stop context.CancelFunc
}

func newReplica(t *testing.T, sidecar *coterietest.Sidecar) *replica {
	const count = 4
	object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: key.Name}}
	shards := newShards(sidecar.Client().Group("controller"), count, nil, &corev1.ConfigMapList{})
	shards.cache = fake.NewClientBuilder().WithObjects(object).WithIndex(object, shardField, shards.indexValues).Build()

	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan error)
	go func() { stopped <- shards.Start(ctx) }()
	t.Cleanup(func() { must(t, <-stopped) })
	return &replica{shards, t, stop}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (r *replica) awaitEnqueued() {
	r.t.Helper()
	if got := client.ObjectKeyFromObject((<-r.gained).Object); got != key {
		r.t.Fatalf("enqueued %v, want %v", got, key)
	}
}

// expectReconcile runs body as the object's reconcile, whose result and error must reach the controller.
func (r *replica) expectReconcile(body func(context.Context)) {
	r.t.Helper()
	want, failure := reconcile.Result{RequeueAfter: time.Minute}, errors.New("failed")
	inner := reconcile.Func(func(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
		body(ctx)
		return want, failure
	})

	got, err := r.Reconciler(inner).Reconcile(r.t.Context(), reconcile.Request{NamespacedName: key})
	if got != want || err != failure {
		r.t.Fatalf("got %+v and %v, want what the reconciler returns", got, err)
	}
}

func (r *replica) dropsRequest() bool {
	inner := reconcile.Func(func(context.Context, reconcile.Request) (reconcile.Result, error) {
		return reconcile.Result{}, errors.New("called")
	})
	result, err := r.Reconciler(inner).Reconcile(r.t.Context(), reconcile.Request{NamespacedName: key})
	return result.IsZero() && err == nil
}

func TestAStoppingReplicaFinishesItsReconcileBeforeTheNextGetsTheObject(t *testing.T) {
	sidecar := coterietest.Start(t)
	former := newReplica(t, sidecar)
	former.awaitEnqueued()
	_, err := former.group.Configure(t.Context(), coterie.GroupConfig{ReleaseTimeout: new(time.Minute)})
	must(t, err)
	next := newReplica(t, sidecar)

	former.expectReconcile(func(ctx context.Context) {
		former.stop()
		idleShard := &next.latest[(next.shardOf(key)+1)%len(next.latest)]
		must(t, wait.PollUntilContextCancel(ctx, time.Millisecond, true, func(context.Context) (bool, error) {
			return idleShard.Load() != nil && former.dropsRequest(), nil
		}))

		must(t, ctx.Err())
		if !FromContext(ctx).IsHeld() || !next.dropsRequest() {
			t.Fatal("the shard has moved during the reconcile")
		}
	})

	next.awaitEnqueued()
	next.expectReconcile(func(context.Context) {})
}

func TestALostShardCancelsItsReconcileAndIsEnqueuedWhenItReturns(t *testing.T) {
	replica := newReplica(t, coterietest.Start(t))
	replica.awaitEnqueued()
	owner, err := replica.group.Owner(t.Context(), key.String())
	must(t, err)

	replica.expectReconcile(func(ctx context.Context) {
		_, err := replica.group.Evict(t.Context(), owner.Member.ID, "as after a pause")
		must(t, err)

		if <-ctx.Done(); FromContext(ctx).IsHeld() {
			t.Fatal("the lost shard is held")
		}
	})

	replica.awaitEnqueued()
	replica.expectReconcile(func(ctx context.Context) {
		if token := FromContext(ctx).Token(); token <= owner.Token {
			t.Fatalf("token %d follows %d", token, owner.Token)
		}
	})
}
