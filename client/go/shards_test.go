package coterie

import (
	"context"
	"errors"
	"testing"
	"time"
)

func TestCloseWaitsForTheLastCheckpointOfEachShard(t *testing.T) {
	const count = 2
	client := dial(t, 0)
	started, written := make(chan *Shard, count), make(chan error, count)
	owning := inBackground(func() error {
		return client.Group(name(t)).OwnShards(within(t), count, ShardOptions{}, func(ctx context.Context, shard *Shard) error {
			started <- shard
			<-ctx.Done()
			if cause := context.Cause(ctx); !errors.Is(cause, ErrOwnershipEnded) {
				t.Errorf("the work was cancelled with cause %v", cause)
			}
			written <- errorOf(client.Map(name(t)).Fenced(shard.Fence()).Put(context.WithoutCancel(ctx), "last", nil))
			return nil
		})
	})
	shards := []*Shard{awaitItem(t, started), awaitItem(t, started)}

	must(t, client.Close())
	mustFail(t, awaitItem(t, owning), ErrUnreachable)
	for _, shard := range shards {
		must(t, awaitItem(t, written))
		if shard.IsHeld() {
			t.Errorf("shard %d is held after the close", shard.Index())
		}
	}
}

func TestNegativeShardOptionsAreRefused(t *testing.T) {
	group, delay := dial(t, 0).Group(name(t)), -time.Second
	mustFail(t, group.OwnShards(within(t), -1, ShardOptions{}, nil), ErrInvalidArgument)
	mustFail(t, group.OwnShards(within(t), 1, ShardOptions{MaxShards: -1}, nil), ErrInvalidArgument)
	mustFail(t, group.OwnShards(within(t), 1, ShardOptions{RebalanceDelay: &delay}, nil), ErrInvalidArgument)
}
