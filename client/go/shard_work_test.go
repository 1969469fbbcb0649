package coterie

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"coterie.dev/client/go/internal/wire"
)

// shardCall is a run or a handler that the test ends.
type shardCall struct {
	ctx   context.Context
	shard *Shard
	end   chan func() error
}

func (c shardCall) fail() { c.end <- func() error { return errors.New("the disk is full") } }

func reportCall(ctx context.Context, shard *Shard, started chan<- shardCall) error {
	call := shardCall{ctx, shard, make(chan func() error, 1)}
	started <- call
	select {
	case end := <-call.end:
		return end()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ownShards reports each run until the test ends.
func ownShards(t *testing.T, group *Group, count int, options ShardOptions) <-chan shardCall {
	started := make(chan shardCall, 4*count)
	untilTheTestEnds(t, func(ctx context.Context) error {
		return group.OwnShards(ctx, count, options, func(ctx context.Context, shard *Shard) error {
			return reportCall(ctx, shard, started)
		})
	})
	return started
}

func TestAShardsRunIsCancelledAndNotHeldBeforeTheNextAndItsThirdFailureIsListed(t *testing.T) {
	group := dial(t, 0).Group(name(t))
	started := ownShards(t, group, 1, ShardOptions{})
	run := awaitItem(t, started)
	for ending, end := range endings {
		run.end <- end
		next := awaitItem(t, started)
		if run.ctx.Err() == nil || run.shard.IsHeld() || !next.shard.IsHeld() || next.shard.Token() != run.shard.Token() {
			t.Fatalf("after ending %d, the next run is not the only one with the token", ending)
		}
		run = next
	}

	run.fail()
	eventually(t, "the failure is listed", func() bool {
		shards, err := group.Shards(within(t))
		must(t, err)
		return len(shards.Failures) == 1 && shards.Failures[0].Error == "the disk is full"
	})
}

// ownShardWithHandler reports each run of one shard. send returns the handler of a new message.
func ownShardWithHandler(t *testing.T) (runs <-chan shardCall, send func() shardCall) {
	group, handling := dial(t, 0).Group(name(t)), make(chan shardCall, 1)
	handler := func(ctx context.Context, shard *Shard, message *Message) error {
		return errors.Join(message.Ack(ctx), reportCall(ctx, shard, handling))
	}
	started := ownShards(t, group, 1, ShardOptions{Receivers: map[string]ShardHandler{"chat": handler}})
	return started, func() shardCall {
		must(t, errorOf(group.Messages("chat").SendToOwner(within(t), "key", nil)))
		return awaitItem(t, handling)
	}
}

func TestAHandlerGetsTheLatestRunsShardWhichStaysHeldForItAfterTheWorkReturns(t *testing.T) {
	started, send := ownShardWithHandler(t)
	first, slow := awaitItem(t, started), send()
	first.end <- func() error { return nil }
	second := awaitItem(t, started)
	if slow.shard != first.shard || !slow.shard.IsHeld() {
		t.Error("the handler does not hold the first run's shard")
	}

	slow.end <- func() error { return nil }
	eventually(t, "the first run is not held", func() bool { return !first.shard.IsHeld() })
	later := send()
	later.end <- func() error { return nil }
	if later.shard != second.shard || first.shard.IsHeld() {
		t.Error("a later handler does not get the second run's shard")
	}
}

func TestHandlersEndWithTheirReturnOrBeforeFailedWorkRunsAgain(t *testing.T) {
	started, send := ownShardWithHandler(t)
	run, quick, slow := awaitItem(t, started), send(), send()

	quick.end <- func() error { return nil }
	awaitClosed(t, "the handler's context ends", quick.ctx.Done())
	run.fail()
	eventually(t, "the failed run is not held", func() bool { return !run.shard.IsHeld() })
	if slow.ctx.Err() != nil {
		t.Error("a running handler gets no time to finish")
	}

	awaitItem(t, started)
	if slow.ctx.Err() == nil || slow.shard.IsHeld() {
		t.Error("a handler of the failed run works beside the next run")
	}
}

func TestTryRunHoldsTheShardUntilItsFunctionEndsAndRefusesAfterTheRun(t *testing.T) {
	started := ownShards(t, dial(t, 0).Group(name(t)), 1, ShardOptions{})
	run := awaitItem(t, started)
	defer func() {
		if recover() != "broken" || run.shard.IsHeld() {
			t.Error("the panic has not ended the call")
		}
	}()

	run.shard.TryRun(within(t), func(ctx context.Context) {
		run.end <- func() error { return nil }
		awaitItem(t, started)
		if ctx.Err() != nil || !run.shard.IsHeld() {
			t.Error("the function has lost the shard")
		}
		if run.shard.TryRun(ctx, func(context.Context) {}) {
			t.Error("a run that has returned admits a call")
		}
		panic("broken")
	})
}

func TestTheLossOfAShardCancelsTryRun(t *testing.T) {
	group := dial(t, 0).Group(name(t))
	run := awaitItem(t, ownShards(t, group, 1, ShardOptions{}))
	owner, err := group.Owner(within(t), "key")
	must(t, err)

	var cause error
	run.shard.TryRun(context.Background(), func(ctx context.Context) {
		must(t, errorOf(group.Evict(within(t), owner.Member.ID, "test")))
		awaitClosed(t, "the function's context ends", ctx.Done())
		cause = context.Cause(ctx)
	})

	if !errors.Is(cause, ErrOwnershipEnded) {
		t.Errorf("the cause is %v", cause)
	}
}

func TestTheReleaseTimeoutCancelsTryRunBeforeTheShardIsLost(t *testing.T) {
	group, timeout := dial(t, 0).Group(name(t)), 100*time.Millisecond
	started := make(chan shardCall, 1)
	running, stop := context.WithCancel(within(t))
	defer stop()
	untilTheTestEnds(t, func(context.Context) error {
		return group.OwnShards(running, 1, ShardOptions{}, func(ctx context.Context, shard *Shard) error {
			return reportCall(ctx, shard, started)
		})
	})
	run := awaitItem(t, started)
	must(t, errorOf(group.Configure(within(t), GroupConfig{ReleaseTimeout: &timeout})))

	var cause error
	run.shard.TryRun(context.Background(), func(ctx context.Context) {
		stop()
		awaitClosed(t, "the function's context ends", ctx.Done())
		cause = context.Cause(ctx)
	})

	if !errors.Is(cause, ErrOwnershipEnded) || !strings.Contains(cause.Error(), "release timeout") {
		t.Errorf("the cause is %v", cause)
	}
}

func TestAMemberRunsTheLargestNumberOfShards(t *testing.T) {
	started, indexes := ownShards(t, dial(t, 0).Group(name(t)), shardsMax, ShardOptions{}), map[int]bool{}
	for range shardsMax {
		indexes[awaitItem(t, started).shard.Index()] = true
	}
	if len(indexes) != shardsMax {
		t.Errorf("%d shards run", len(indexes))
	}
}

// openGroups accepts every join.
type openGroups struct{ wire.UnimplementedGroupsServer }

func (openGroups) JoinStream(_ *wire.JoinRequest, stream wire.Groups_JoinStreamServer) error {
	joined := &wire.JoinResponse{Member: &wire.Member{Id: 1}}
	err := stream.Send(&wire.JoinStreamResponse{Kind: &wire.JoinStreamResponse_Joined{Joined: joined}})
	<-stream.Context().Done()
	return err
}

// mockOwner owns two shards of a sidecar that always lists both, and responds to FailShard with fail.
func mockOwner(t *testing.T, fail func() *wire.Result) <-chan shardCall {
	owned := &wire.OwnedShards{Whole: true, ValidMs: 60_000, Shards: []*wire.OwnedShard{{Token: 1}, {Shard: 1, Token: 1}}}
	owned.Starts = new(uint32(shardsMax))
	client := dialMock(t, func(server *grpc.Server) {
		wire.RegisterGroupsServer(server, openGroups{})
		respondWith(server, func(operation *wire.Operation) *wire.Result {
			switch operation.Request.(type) {
			case *wire.Operation_TakeShards:
				return &wire.Result{Response: &wire.Result_TakeShards{}}
			case *wire.Operation_SelfShards:
				return &wire.Result{Response: &wire.Result_SelfShards{SelfShards: owned}}
			case *wire.Operation_FailShard:
				return fail()
			default:
				return nil
			}
		})
	})
	return ownShards(t, client.Group("group"), 2, ShardOptions{})
}

func TestAFailureIsReportedUntilItIsDecidedAndAGivenUpTokenNeverRunsAgain(t *testing.T) {
	var reports atomic.Int64
	started := mockOwner(t, func() *wire.Result {
		if reports.Add(1) == 1 {
			return rejection(ErrUnknown, RetryLater)
		}
		return &wire.Result{Response: &wire.Result_FailShard{}}
	})
	failing, witness := awaitItem(t, started), awaitItem(t, started)
	failing.fail()
	eventually(t, "the report is repeated", func() bool { return reports.Load() == 2 })

	// Two reruns outlast a SelfShards call and the pause after a failure.
	for range 2 {
		witness.end <- func() error { return nil }
		if witness = awaitItem(t, started); witness.shard.Index() == failing.shard.Index() {
			t.Fatal("the shard runs again")
		}
	}
}
