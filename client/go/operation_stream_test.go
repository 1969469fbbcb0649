package coterie

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"coterie.dev/client/go/internal/wire"
)

// windowOperations is how many small operations a stream has in flight.
const windowOperations = windowBytes / operationCostMin

// heldBatch is a batch that a mock has received, and to which the test responds.
type heldBatch struct {
	stream     wire.Operations_StreamServer
	operations []*wire.Operation
}

// dialHolder returns a client for a server that passes on its batches.
func dialHolder(t *testing.T) (*Client, <-chan heldBatch) {
	batches := make(chan heldBatch, 4*windowOperations)
	return dialMock(t, func(server *grpc.Server) {
		wire.RegisterOperationsServer(server, &mockOperations{serve: func(stream wire.Operations_StreamServer, batch []*wire.Operation) error {
			batches <- heldBatch{stream, batch}
			return nil
		}})
	}), batches
}

// awaitOperations returns the next so many operations, by their streams.
func awaitOperations(t *testing.T, batches <-chan heldBatch, count int) map[wire.Operations_StreamServer][]*wire.Operation {
	t.Helper()
	received := map[wire.Operations_StreamServer][]*wire.Operation{}
	for count > 0 {
		batch := awaitItem(t, batches)
		received[batch.stream] = append(received[batch.stream], batch.operations...)
		count -= len(batch.operations)
	}
	if count < 0 {
		t.Fatalf("%d more operations arrived", -count)
	}
	return received
}

// reject fails all operations of a batch in one message.
func (b heldBatch) reject(t *testing.T, code Code) {
	t.Helper()
	var results wire.ResultBatch
	for _, operation := range b.operations {
		results.Results = append(results.Results, &wire.Result{Id: operation.Id, Response: rejection(code, RetryNever).Response})
	}
	must(t, b.stream.Send(&results))
}

func TestCallsBeyondTheWindowQueueAndLeaveInOneBatch(t *testing.T) {
	const beyond = 50
	client, batches := dialHolder(t)
	entries, ctx := client.Map("map"), within(t)
	for range windowOperations + beyond {
		go func() { _, _ = entries.Get(ctx, "key") }()
	}
	inFlight := awaitOperations(t, batches, windowOperations)
	eventually(t, "the others are queued", func() bool {
		stream := client.ordinaryStream.streams[0]
		stream.mu.Lock()
		defer stream.mu.Unlock()
		return len(stream.queue) == beyond
	})

	mustFail(t, errorOf(entries.Put(briefly(t), "key", nil)), ErrDeadlineExceeded) // not unknown: it is never sent
	released := inBackground(func() error { return (&lockLease{lock: client.Lock("lock"), token: 1}).sendRelease(ctx) })
	awaitItem(t, batches).reject(t, ErrTokenUnknown)
	mustFail(t, awaitItem(t, released), ErrTokenUnknown)

	for stream, operations := range inFlight {
		heldBatch{stream, operations}.reject(t, ErrEntryUnknown)
	}
	last := awaitItem(t, batches).operations
	if len(last) != beyond {
		t.Errorf("the next batch has %d operations", len(last))
	}
	for _, operation := range last {
		if operation.GetGet() == nil || operation.TimeoutMs != last[0].TimeoutMs {
			t.Errorf("it has %v", operation)
		}
	}
}

func TestWaitersNeverFillAStream(t *testing.T) {
	const waiters, sidecarWindow = 2*windowOperations + 1, 1024
	client, batches := dialHolder(t)
	ctx := within(t)
	for range waiters {
		go func() { _, _ = client.Lock("lock").Acquire(ctx) }()
	}
	for _, operations := range awaitOperations(t, batches, waiters) {
		if len(operations) >= sidecarWindow {
			t.Errorf("a stream has %d waiters", len(operations))
		}
	}
}

func TestAWaitIsCancelledWhenItsCallerGivesUp(t *testing.T) {
	client, batches := dialHolder(t)
	ctx, cancel := context.WithCancel(within(t))
	opened := inBackground(func() error { return client.Map("map").Latch("key", 1).Wait(ctx) })
	wait := awaitItem(t, batches).operations[0]
	cancel()

	mustFail(t, awaitItem(t, opened), ErrCanceled)
	if next := awaitItem(t, batches).operations[0]; next.GetCancel() == nil || next.Id != wait.Id {
		t.Errorf("%v followed %v", next, wait)
	}
}

func TestACallWithoutADeadlineEndsAfterTheDefaultTimeout(t *testing.T) {
	t.Parallel()
	client, _ := dialHolder(t)
	started := time.Now()
	err := awaitItem(t, inBackground(func() error { return errorOf(client.Map("map").Put(context.Background(), "key", nil)) }))
	mustFail(t, err, ErrUnknown)
	if took := time.Since(started); took < defaultTimeout {
		t.Errorf("the call ended after %v", took)
	}
}

func TestARequestThatNoStreamCanCarryFailsAlone(t *testing.T) {
	client, ctx := dial(t, 0), within(t)
	guard, err := client.Lock(name(t)).Acquire(ctx)
	must(t, err)
	group, entries := client.Group(name(t)), client.Map(name(t))

	mustFail(t, errorOf(entries.Put(ctx, "key", make([]byte, 5<<20))), "too_large")
	mustFail(t, errorOf(group.Messages("chat").SendToLeader(ctx, make([]byte, 5<<20))), "too_large")
	mustFail(t, errorOf(entries.Put(ctx, "\xff", nil)), ErrInvalidArgument)
	mustFail(t, errorOf(entries.Get(ctx, "\xff")), ErrInvalidArgument)
	mustFail(t, errorOf(entries.Get(ctx, strings.Repeat("k", 5<<20))), "too_large")
	must(t, guard.Release(ctx))
}

func TestLargeValuesAreSplitIntoBatchesThatASidecarReads(t *testing.T) {
	var puts atomic.Uint64
	entries, ctx := dialResponder(t, func(*wire.Operation) *wire.Result { // gRPC's default limit is a sidecar's too
		return &wire.Result{Response: &wire.Result_Put{Put: &wire.PutResponse{Revision: puts.Add(1)}}}
	}).Map("map"), within(t)
	var results []<-chan error
	for range 12 {
		results = append(results, inBackground(func() error { return errorOf(entries.Put(ctx, "key", make([]byte, 1<<20))) }))
	}
	for _, result := range results {
		must(t, awaitItem(t, result))
	}
	if streams := entries.client.ordinaryStream.streams; streams[0].lastID != uint64(len(results)) {
		t.Errorf("the last stream carried %d of %d puts", streams[0].lastID, puts.Load())
	}
}

// unaryGroups serves a step-down as a unary call, and names the group after the request ID.
type unaryGroups struct{ wire.UnimplementedGroupsServer }

func (unaryGroups) StepDown(ctx context.Context, _ *wire.StepDownRequest) (*wire.Group, error) {
	return &wire.Group{Name: metadata.ValueFromIncomingContext(ctx, "coterie-request-id")[0]}, nil
}

func TestAResultThatIsTooLargeForTheStreamComesByAUnaryCallWithTheSameID(t *testing.T) {
	ids := make(chan uuid.UUID, 1)
	client := dialMock(t, func(server *grpc.Server) {
		wire.RegisterGroupsServer(server, unaryGroups{})
		respondWith(server, func(operation *wire.Operation) *wire.Result {
			ids <- uuid.UUID(operation.RequestId)
			return rejection("too_large", RetryNever)
		})
	})
	group, err := client.Group("group").StepDown(within(t), "")
	if id := awaitItem(t, ids); err != nil || group.Name != id.String() {
		t.Errorf("%s was repeated as %q, %v", id, group.Name, err)
	}
}

func TestAfterABrokenStreamAWriteAndAnAcquireKeepTheirIDsAndAMessageFails(t *testing.T) {
	ids := make(chan []byte, 2)
	client, ctx := dialMock(t, func(server *grpc.Server) {
		wire.RegisterOperationsServer(server, &mockOperations{serve: func(stream wire.Operations_StreamServer, batch []*wire.Operation) error {
			if ids <- batch[0].RequestId; len(ids) == 1 {
				return status.Error(codes.Unavailable, "the connection broke")
			}
			return stream.Send(&wire.ResultBatch{Results: []*wire.Result{{Id: batch[0].Id, Response: rejection(ErrStaleTerm, RetryNever).Response}}})
		}})
	}), within(t)

	mustFail(t, errorOf(client.Lock("lock").Acquire(ctx)), ErrStaleTerm)
	if !bytes.Equal(<-ids, <-ids) {
		t.Error("the acquire got another ID")
	}
	mustFail(t, errorOf(client.Map("map").Put(ctx, "key", nil)), ErrStaleTerm)
	if !bytes.Equal(<-ids, <-ids) {
		t.Error("the write got another ID")
	}
	mustFail(t, errorOf(client.Group("group").Messages("chat").SendToLeader(ctx, nil)), ErrDisconnected)
}

func TestACallOutlastsASidecarThatStartsStopsOrIsBusy(t *testing.T) {
	rejections := []Code{"waiting_for_management_group", "overloaded", "shutting_down", ErrUnknown}
	var attempts atomic.Int64
	client := dialResponder(t, func(*wire.Operation) *wire.Result {
		if attempt := int(attempts.Add(1)); attempt <= len(rejections) {
			return rejection(rejections[attempt-1], RetryLater)
		}
		return &wire.Result{Response: &wire.Result_DeleteGroup{}}
	})
	must(t, client.Group("group").Delete(within(t)))
}

func TestTheRejectionOfAWholeStreamReachesItsCallers(t *testing.T) {
	client := dialMock(t, func(server *grpc.Server) {
		wire.RegisterOperationsServer(server, &mockOperations{serve: func(stream wire.Operations_StreamServer, _ []*wire.Operation) error {
			stream.SetTrailer(metadata.Pairs("coterie-code", "forbidden", "coterie-retry", "never"))
			return status.Error(codes.PermissionDenied, "the token is missing")
		}})
	})
	mustFail(t, errorOf(client.Map("map").Put(within(t), "key", nil)), "forbidden")
}

func TestAGuardIsLostWithItsConnectionAndTheLockIsFree(t *testing.T) {
	proxy, cut := startProxy(t, 0)
	guard, err := dialTo(t, proxy).Lock(name(t)).Acquire(within(t))
	must(t, err)
	cut()
	awaitClosed(t, "the holder learns of the loss", guard.Lost())
	freeBeforeTheLeaseEnds(t, dial(t, 1).Lock(name(t)))
	mustFail(t, guard.Release(within(t)), ErrTokenUnknown)
}

func TestAGuardIsLostBeforeCloseReturns(t *testing.T) {
	client := dial(t, 0)
	guard, err := client.Lock(name(t)).Acquire(within(t))
	must(t, err)
	must(t, client.CloseWithin(0))
	mustFail(t, guard.Err(), ErrTokenUnknown)
}

// BenchmarkPut includes the cost of the mock, which runs in the same process.
func BenchmarkPut(b *testing.B) {
	for _, callers := range []int{1, 64} {
		b.Run(fmt.Sprint(callers, " in flight"), func(b *testing.B) {
			var batches atomic.Int64
			response := &wire.Result_Put{Put: &wire.PutResponse{Revision: 1}}
			serve := func(stream wire.Operations_StreamServer, batch []*wire.Operation) error {
				batches.Add(1)
				results := make([]*wire.Result, len(batch))
				for at, operation := range batch {
					results[at] = &wire.Result{Id: operation.Id, Response: response}
				}
				return stream.Send(&wire.ResultBatch{Results: results})
			}
			entries := dialMock(b, func(server *grpc.Server) {
				wire.RegisterOperationsServer(server, &mockOperations{serve: serve})
			}).Map("map")
			value := make([]byte, 100)
			b.ReportAllocs()

			var started atomic.Int64
			var running sync.WaitGroup
			for range callers {
				running.Go(func() {
					for started.Add(1) <= int64(b.N) {
						if _, err := entries.Put(context.Background(), "key", value); err != nil {
							b.Error(err)
						}
					}
				})
			}
			running.Wait()
			b.ReportMetric(float64(b.N)/float64(batches.Load()), "ops/batch")
		})
	}
}
