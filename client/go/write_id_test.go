package coterie

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"uuid"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"coterie.dev/client/go/internal/wire"
)

// farNumber is above every number that a client starts from.
const farNumber = 1 << 46

func numberOf(request []byte) uint64 { return binary.BigEndian.Uint64(request) >> 16 }

func refusal(nextNumber uint64) *wire.Result {
	result := rejection(errExpired, RetryNever)
	result.GetFailure().NextNumber = nextNumber
	return result
}

func (b heldBatch) respond(t *testing.T, result *wire.Result) {
	t.Helper()
	result.Id = b.operations[0].Id
	must(t, b.stream.Send(&wire.ResultBatch{Results: []*wire.Result{result}}))
}

func putResult() *wire.Result { return &wire.Result{Response: &wire.Result_Put{}} }

// dialRefuser returns a client for a server that refuses each call with a number below farNumber, and fails the others
// with exists_differently.
func dialRefuser(t *testing.T) *Client {
	refuse := func(_ any, stream grpc.ServerStream) error {
		request := uuid.MustParse(metadata.ValueFromIncomingContext(stream.Context(), "coterie-request-id")[0])
		if numberOf(request[:]) < farNumber {
			stream.SetTrailer(metadata.Pairs("coterie-code", "expired", "coterie-next-number", fmt.Sprint(uint64(farNumber))))
		} else {
			stream.SetTrailer(metadata.Pairs("coterie-code", string(ErrExistsDifferently)))
		}
		return status.Error(codes.FailedPrecondition, "")
	}
	return dialMock(t, func(server *grpc.Server) {
		for service, method := range map[string]string{"coterie.v1.Maps": "Put", "coterie.v1.Groups": "JoinStream"} {
			streams := []grpc.StreamDesc{{StreamName: method, Handler: refuse}}
			server.RegisterService(&grpc.ServiceDesc{ServiceName: service, Streams: streams}, nil)
		}
	})
}

func TestRequestIDsAreVersion7AndRiseUnderAMarkedClientID(t *testing.T) {
	form := regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`)
	var ids clientIDSlots
	var last string
	for range 10_000 {
		id := ids.mint()
		next := id.request.String()
		if next <= last || !form.MatchString(next) || !strings.HasPrefix(id.client.String(), "c07e5") {
			t.Fatalf("%s of client %s came after %s", next, id.client, last)
		}
		last = next
	}
}

func TestAStepOfTheWallClockDoesNotChangeTheNumbers(t *testing.T) {
	const century = 100 * 365 * 24 * time.Hour
	var ids clientIDSlots
	before := ids.mint()
	synctest.Test(t, func(t *testing.T) {
		for range 2 { // in the years 2000 and 2100
			id := ids.mint()
			rise := numberOf(id.request[:]) - numberOf(before.request[:])
			if id.client != before.client || rise > uint64(testTimeout.Milliseconds()) {
				t.Errorf("in %d, %v follows %v", time.Now().Year(), id, before)
			}
			time.Sleep(century)
		}
	})
}

func TestNumbersRiseWithTimeFromTheNextNumberAndNeverFall(t *testing.T) {
	var numbers requestNumbers
	numbers.raise(farNumber)
	numbers.raise(1)
	eventually(t, "the number rises", func() bool { return numbers.current() > farNumber })
}

func TestRefusedWritesAreSentAgainInOrderAndLaterOnesAreAboveTheNextNumber(t *testing.T) {
	const writes = 20
	client, batches := dialHolder(t)
	put := func(key int) <-chan error {
		return inBackground(func() error { return errorOf(client.Map("map").Put(within(t), fmt.Sprint(key), nil)) })
	}
	var results []<-chan error
	var refusals wire.ResultBatch
	var last heldBatch
	for key := range writes {
		results, last = append(results, put(key)), awaitItem(t, batches)
		refusals.Results = append(refusals.Results, &wire.Result{Id: last.operations[0].Id, Response: refusal(farNumber).Response})
	}
	must(t, last.stream.Send(&refusals))

	again := awaitOperations(t, batches, writes)[last.stream]
	results = append(results, put(writes))
	for key, operation := range append(again, awaitItem(t, batches).operations...) {
		if operation.GetPut().Key != fmt.Sprint(key) || numberOf(operation.RequestId) < farNumber {
			t.Fatalf("write %d is %v", key, operation)
		}
		heldBatch{last.stream, []*wire.Operation{operation}}.respond(t, putResult())
		must(t, awaitItem(t, results[key]))
	}
}

func TestARefusedUnaryWriteOrJoinIsSentAgain(t *testing.T) {
	tooLargeForTheStream := make([]byte, operationBytesMax+1)
	mustFail(t, errorOf(dialRefuser(t).Map("map").Put(within(t), "key", tooLargeForTheStream)), ErrExistsDifferently)
	mustFail(t, errorOf(dialRefuser(t).Group("group").Join(within(t), JoinOptions{})), ErrExistsDifferently)
}

func TestAWriteThatMayBeAppliedKeepsItsID(t *testing.T) {
	client, batches := dialHolder(t)
	put := func() error { return errorOf(client.Map("map").Put(within(t), "key", nil)) }
	result := inBackground(put)
	awaitItem(t, batches).respond(t, refusal(farNumber))
	renumbered := awaitItem(t, batches)
	renumbered.respond(t, rejection(ErrUnknown, RetryLater))
	retried := awaitItem(t, batches)
	retried.respond(t, refusal(2*farNumber))
	mustFail(t, awaitItem(t, result), ErrUnknown)
	if !bytes.Equal(renumbered.operations[0].RequestId, retried.operations[0].RequestId) {
		t.Error("the retry has another ID")
	}

	inBackground(put)
	if number := numberOf(awaitItem(t, batches).operations[0].RequestId); number < 2*farNumber {
		t.Errorf("the next write has the number %d", number)
	}
}

func TestAnExpiredSettlementIsLoggedAndGetsThroughUnderANewID(t *testing.T) {
	var acks atomic.Int64
	settled := make(chan struct{})
	worker := mockWorker(t, func(operation *wire.Operation) *wire.Result {
		switch {
		case operation.GetStart() != nil:
			return &wire.Result{Response: &wire.Result_Start{}}
		case operation.GetAck() == nil:
			return nil
		case acks.Add(1) == 1:
			return refusal(0)
		case acks.Load() == 2:
			return rejection(ErrUnknown, RetryLater)
		case numberOf(operation.RequestId) < farNumber:
			return refusal(farNumber)
		}
		close(settled)
		return &wire.Result{Response: &wire.Result_Ack{}}
	}, &wire.Task{Task: 1, Attempt: 1, Value: []byte("0"), HeartbeatTimeoutMs: 60_000})
	var log bytes.Buffer
	worker.options.Logger = slog.New(slog.NewTextHandler(&log, nil))
	Handle(worker, "tasks", HandlerOptions{}, func(context.Context, *Task, int) (int, error) { return 0, nil })
	stop, stopped := runWorker(t, worker)

	awaitItem(t, settled)
	stop()
	_ = stopped()
	if !strings.Contains(log.String(), "request expired") {
		t.Errorf("the log is %q", &log)
	}
}

func TestADelayedWriteStaysWithinTheDeduplicationWindow(t *testing.T) {
	var ids clientIDSlots
	heldUp := ids.mint()
	beside := 1
	for range 1_000 {
		next := ids.mint()
		if next.client == heldUp.client {
			beside++
		}
		ids.finish(next)
	}
	if beside != spanMax {
		t.Errorf("%d requests used the delayed write's client ID, not %d", beside, spanMax)
	}
	if len(ids.slots) != 2 {
		t.Errorf("%d client IDs are in use", len(ids.slots))
	}
	ids.finish(heldUp)
	if ids.mint().client != heldUp.client {
		t.Error("a client ID is not reused after its requests have finished")
	}
}

func TestACallWithoutASidecarIsUnreachable(t *testing.T) {
	client := dialTo(t, "unix:"+t.TempDir()+"/none")
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_, err := client.Map(name(t)).Put(ctx, "key", nil)
	if !errors.Is(err, ErrUnreachable) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Put returned %v", err)
	}
	short, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	if _, err = client.Group(name(t)).Join(short, JoinOptions{}); !errors.Is(err, ErrUnreachable) {
		t.Errorf("Join returned %v", err)
	}
	mustFail(t, client.Map(name(t)).RateLimiter("key", 1, time.Second).Acquire(briefly(t), 1), ErrUnreachable)
}

func TestAnEndpointIsAnAddressOrASocket(t *testing.T) {
	for _, endpoint := range []string{"localhost:7300", "https://localhost:7300", ""} {
		if _, err := Dial(endpoint); !errors.Is(err, ErrEndpointInvalid) {
			t.Errorf("%q gives %v", endpoint, err)
		}
	}
	t.Setenv("COTERIE_ENDPOINT", "wrong")
	t.Setenv("COTERIE_SOCKET", cluster.sockets[0])
	client, err := FromEnv()
	must(t, err)
	defer client.Close()
	_, err = client.Group(name(t)).Create(within(t), nil)
	must(t, err)
}
