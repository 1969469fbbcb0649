// Package sharding divides the objects of a controller among its replicas.
package sharding

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	coterie "coterie.dev/client/go"
)

// shardField names the cache's index of objects by shard.
const shardField = "coterie.shard"

// Shards owns this replica's shards of one kind of object, for one controller.
type Shards struct {
	group     *coterie.Group
	cache     client.Reader
	emptyList client.ObjectList

	latest  []atomic.Pointer[coterie.Shard] // each shard's latest ownership, which may have ended
	gained  chan event.GenericEvent
	started atomic.Bool
}

// Add makes the manager own some of the group's count shards. The empty object and list name the kind.
func Add(
	ctx context.Context, mgr manager.Manager, group *coterie.Group, count int, object client.Object, list client.ObjectList,
) (*Shards, error) {
	s := newShards(group, count, mgr.GetCache(), list)

	// The index also creates the informer, so the manager fills the cache before it calls Start.
	if err := mgr.GetFieldIndexer().IndexField(ctx, object, shardField, s.indexValues); err != nil {
		return nil, fmt.Errorf("index %T by shard: %w", object, err)
	}
	return s, errors.Join(mgr.Add(s), mgr.AddReadyzCheck("shards-"+group.Name(), s.checkStarted))
}

func newShards(group *coterie.Group, count int, cache client.Reader, list client.ObjectList) *Shards {
	return &Shards{
		group: group, cache: cache, emptyList: list,
		latest: make([]atomic.Pointer[coterie.Shard], count), gained: make(chan event.GenericEvent),
	}
}

// Source enqueues the objects of each shard that this replica gains.
func (s *Shards) Source() source.Source {
	return source.Channel(s.gained, &handler.EnqueueRequestForObject{})
}

// Reconciler calls inner for the objects of owned shards, and drops other requests. A shard's release waits for inner,
// and its loss cancels inner's context.
func (s *Shards) Reconciler(inner reconcile.Reconciler) reconcile.Reconciler {
	return reconcile.Func(func(ctx context.Context, request reconcile.Request) (result reconcile.Result, err error) {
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
	s.started.Store(true)
	return s.group.OwnShards(ctx, len(s.latest), coterie.ShardOptions{}, s.own)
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
	if err := s.cache.List(ctx, list, client.MatchingFields{shardField: strconv.Itoa(shard)}); err != nil {
		return err
	}

	return meta.EachListItem(list, func(object runtime.Object) error {
		select {
		case s.gained <- event.GenericEvent{Object: object.(client.Object)}:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

func (s *Shards) shardOf(key client.ObjectKey) int {
	return coterie.ShardOf(key.String(), len(s.latest))
}

func (s *Shards) indexValues(object client.Object) []string {
	return []string{strconv.Itoa(s.shardOf(client.ObjectKeyFromObject(object)))}
}

func (s *Shards) checkStarted(*http.Request) error {
	if !s.started.Load() {
		return errors.New("the cache has not synced")
	}
	return nil
}
