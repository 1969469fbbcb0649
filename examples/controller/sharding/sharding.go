// Package sharding divides the objects of a controller among its replicas.
package sharding

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	coterie "coterie.dev/client/go"
)

// startRequest has a name that no object can have. Its arrival shows that the controller's workers run, for which
// controller-runtime has no hook. A replica that took shards earlier would keep them from replicas that can work.
var startRequest = reconcile.Request{NamespacedName: client.ObjectKey{Name: "sharding/start"}}

type requestQueue = workqueue.TypedRateLimitingInterface[reconcile.Request]

// Shards owns this replica's shards of one kind of object, for one controller.
type Shards struct {
	group     *coterie.Group
	name      string // of the cache's index by shard, and of the readiness check
	cache     client.Reader
	emptyList client.ObjectList

	latest    []atomic.Pointer[coterie.Shard] // each shard's latest ownership, which may have ended
	queue     requestQueue                    // set before started is closed
	started   chan struct{}                   // closed when startRequest arrives
	startOnce sync.Once
}

// Add makes the manager own some of the group's count shards. The empty object and list name the kind.
// The replica is unready and takes no shards until a controller runs with [Shards.Source] and [Shards.Reconciler].
func Add(
	ctx context.Context, mgr manager.Manager, group *coterie.Group, count int, object client.Object, list client.ObjectList,
) (*Shards, error) {
	s := &Shards{
		group: group, name: "shards-" + group.Name(), cache: mgr.GetCache(), emptyList: list,
		latest: make([]atomic.Pointer[coterie.Shard], count), started: make(chan struct{}),
	}

	if err := mgr.GetFieldIndexer().IndexField(ctx, object, s.name, s.indexValues); err != nil {
		return nil, fmt.Errorf("index %T by shard: %w", object, err)
	}
	return s, errors.Join(mgr.Add(s), mgr.AddReadyzCheck(s.name, s.checkStarted))
}

// Source enqueues the objects of each shard that this replica gains.
func (s *Shards) Source() source.Source {
	return source.Func(func(_ context.Context, queue requestQueue) error {
		s.queue = queue
		queue.Add(startRequest)
		return nil
	})
}

// Reconciler calls inner for the objects of owned shards, and drops other requests. A shard's release waits for inner,
// and its loss cancels inner's context.
func (s *Shards) Reconciler(inner reconcile.Reconciler) reconcile.Reconciler {
	return reconcile.Func(func(ctx context.Context, request reconcile.Request) (result reconcile.Result, err error) {
		if request == startRequest {
			s.startOnce.Do(func() { close(s.started) })
			return result, nil
		}

		shard := s.latest[s.shardOf(request.NamespacedName)].Load()
		if shard == nil {
			return result, nil
		}

		shard.TryRun(ctx, func(ctx context.Context) {
			logger := log.FromContext(ctx, "shard", shard.Index(), "token", uint64(shard.Token()))
			logger.V(1).Info("reconcile started")
			defer logger.V(1).Info("reconcile finished")

			result, err = inner.Reconcile(NewContext(log.IntoContext(ctx, logger), shard), request)
		})
		return result, err
	})
}

// Start owns shards until ctx ends, and then hands them over. The manager calls it.
func (s *Shards) Start(ctx context.Context) error {
	select {
	case <-s.started:
		return s.group.OwnShards(ctx, len(s.latest), coterie.ShardOptions{}, s.own)
	case <-ctx.Done():
		return nil
	}
}

// NeedLeaderElection returns false. The manager therefore stops s before it cancels the controllers' reconciles.
func (s *Shards) NeedLeaderElection() bool { return false }

// own admits the shard's requests before it lists the objects. In the other order, it would miss an object that is
// created between the two steps.
func (s *Shards) own(ctx context.Context, shard *coterie.Shard) error {
	s.latest[shard.Index()].Store(shard)
	if err := s.enqueue(ctx, shard.Index()); err != nil {
		return fmt.Errorf("enqueue the shard's objects: %w", err)
	}

	<-ctx.Done()
	return nil
}

func (s *Shards) enqueue(ctx context.Context, shard int) error {
	list := s.emptyList.DeepCopyObject().(client.ObjectList)
	if err := s.cache.List(ctx, list, client.MatchingFields{s.name: strconv.Itoa(shard)}); err != nil {
		return err
	}

	// As part of an initial list, the objects have a low priority, and do not delay the changes in other shards.
	var enqueuer handler.EnqueueRequestForObject
	return meta.EachListItem(list, func(object runtime.Object) error {
		enqueuer.Create(ctx, event.CreateEvent{Object: object.(client.Object), IsInInitialList: true}, s.queue)
		return nil
	})
}

func (s *Shards) shardOf(key client.ObjectKey) int {
	return coterie.ShardOf(key.String(), len(s.latest))
}

func (s *Shards) indexValues(object client.Object) []string {
	return []string{strconv.Itoa(s.shardOf(client.ObjectKeyFromObject(object)))}
}

func (s *Shards) checkStarted(*http.Request) error {
	select {
	case <-s.started:
		return nil
	default:
		return errors.New("the controller has not started: it needs synced caches, Shards.Source, Shards.Reconciler and no leader election")
	}
}
