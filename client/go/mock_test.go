package coterie

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"coterie.dev/client/go/internal/wire"
)

// dialMock returns a client for a server on loopback that has only the registered services.
func dialMock(t testing.TB, register func(*grpc.Server)) *Client {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	server := grpc.NewServer()
	register(server)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)

	client := dialTo(t, "http://"+listener.Addr().String())
	client.version.hasPassed.Store(true)
	return client
}

// mockOperations serves the stream of operations with a function that gets each batch.
type mockOperations struct {
	wire.UnimplementedOperationsServer
	serve func(wire.Operations_StreamServer, []*wire.Operation) error
}

func (m *mockOperations) Stream(stream wire.Operations_StreamServer) error {
	for {
		batch, err := stream.Recv()
		if err != nil {
			return err
		}
		if err := m.serve(stream, batch.Operations); err != nil {
			return err
		}
	}
}

// respondWith registers a stream of operations that responds to each at once. Where respond returns nil, it rejects
// the operation.
func respondWith(server *grpc.Server, respond func(*wire.Operation) *wire.Result) {
	wire.RegisterOperationsServer(server, &mockOperations{serve: func(stream wire.Operations_StreamServer, batch []*wire.Operation) error {
		var results wire.ResultBatch
		for _, operation := range batch {
			result := respond(operation)
			if result == nil {
				result = rejection(ErrInvalidArgument, RetryNever)
			}
			result.Id = operation.Id
			results.Results = append(results.Results, result)
		}
		return stream.Send(&results)
	}})
}

// dialResponder returns a client for a server that has only the stream of [respondWith].
func dialResponder(t testing.TB, respond func(*wire.Operation) *wire.Result) *Client {
	return dialMock(t, func(server *grpc.Server) { respondWith(server, respond) })
}

func rejection(code Code, retry Retry) *wire.Result {
	return &wire.Result{Response: &wire.Result_Failure{Failure: &wire.Failure{Code: string(code), Retry: string(retry)}}}
}

// interruptedMaps breaks its first watch inside a transaction, and interrupts another transaction with a resync.
type interruptedMaps struct{ wire.UnimplementedMapsServer }

func (interruptedMaps) Watch(request *wire.WatchMapRequest, stream grpc.ServerStreamingServer[wire.MapEvent]) error {
	put := func(key, id string) *wire.MapEvent {
		return &wire.MapEvent{Id: id, More: id == "", Kind: &wire.MapEvent_Put{Put: &wire.Entry{Key: key}}}
	}
	resync := &wire.MapEvent{Id: "3", Kind: &wire.MapEvent_Resync{Resync: &wire.Entries{Last: true}}}
	for _, event := range map[string][]*wire.MapEvent{
		"0": {put("a", "1"), put("b", "")},
		"1": {put("b", ""), put("c", "2"), put("d", ""), resync, put("e", "4"), {Kind: &wire.MapEvent_Dropped{}}},
	}[request.After] {
		if err := stream.Send(event); err != nil {
			return err
		}
	}
	return status.Error(codes.Unavailable, "the connection broke")
}

func TestAWatchNeverYieldsAPartOfATransaction(t *testing.T) {
	client := dialMock(t, func(server *grpc.Server) { wire.RegisterMapsServer(server, interruptedMaps{}) })
	var keys []string
	for event, err := range client.Map("map").WatchAfter(within(t), "", "0") {
		must(t, err)
		if put, ok := event.Change.(Put); ok {
			keys = append(keys, fmt.Sprint(put.Entry.Key, ":", event.More))
		}
	}
	if got, want := fmt.Sprint(keys), "[a:false b:true c:false e:false]"; got != want {
		t.Errorf("got %s; want %s", got, want)
	}
}

func TestAListingOfSchedulesReadsAllPages(t *testing.T) {
	client := dialResponder(t, func(operation *wire.Operation) *wire.Result {
		after := operation.GetListSchedules().After
		page := &wire.ListSchedulesResponse{Schedules: []*wire.Schedule{{Name: after + "a"}}, More: after == ""}
		return &wire.Result{Response: &wire.Result_ListSchedules{ListSchedules: page}}
	})
	var names []string
	for found, err := range client.Group("group").Queue("queue").Schedules(within(t)) {
		must(t, err)
		names = append(names, found.Name)
	}
	if fmt.Sprint(names) != "[a aa]" {
		t.Errorf("listed %v", names)
	}
}

// forgetfulTasks delivers a second task after the first drain, as a sidecar does that has restarted.
type forgetfulTasks struct {
	wire.UnimplementedTasksServer
	drains  atomic.Int64
	drained chan struct{}
	again   chan struct{}
}

func (f *forgetfulTasks) Consume(_ *wire.ConsumeRequest, stream wire.Tasks_ConsumeServer) error {
	for id, next := range []<-chan struct{}{f.drained, stream.Context().Done()} {
		task := &wire.Task{Task: uint64(id + 1), Attempt: 1, Value: []byte("0"), HeartbeatTimeoutMs: 60_000}
		if err := stream.Send(&wire.ConsumeResponse{Kind: &wire.ConsumeResponse_Task{Task: task}}); err != nil {
			return err
		}
		<-next
	}
	return nil
}

func (f *forgetfulTasks) respond(operation *wire.Operation) *wire.Result {
	if operation.GetStart() != nil {
		return &wire.Result{Response: &wire.Result_Start{}}
	}
	if operation.GetDrain() == nil {
		return nil
	}
	if f.drains.Add(1) == 1 {
		close(f.drained)
	} else {
		f.again <- struct{}{}
	}
	return &wire.Result{Response: &wire.Result_Drain{}}
}

func TestAStoppingWorkerThatStillGetsATaskDrainsAgain(t *testing.T) {
	tasks := &forgetfulTasks{drained: make(chan struct{}), again: make(chan struct{}, 1)}
	client := dialMock(t, func(server *grpc.Server) {
		wire.RegisterTasksServer(server, tasks)
		respondWith(server, tasks.respond)
	})
	worker, finish := client.Group("group").Worker(WorkerOptions{Grace: time.Hour, Logger: silent}), make(chan struct{})
	started := handleUntil(worker, 2, finish)
	stop, _ := runWorker(t, worker)
	defer close(finish)
	awaitItem(t, started)
	stop()
	awaitItem(t, tasks.again)
}

// fixedTasks delivers its tasks to each consumer.
type fixedTasks struct {
	wire.UnimplementedTasksServer
	tasks []*wire.Task
}

func (f *fixedTasks) Consume(_ *wire.ConsumeRequest, stream wire.Tasks_ConsumeServer) error {
	for _, task := range f.tasks {
		if err := stream.Send(&wire.ConsumeResponse{Kind: &wire.ConsumeResponse_Task{Task: task}}); err != nil {
			return err
		}
	}
	<-stream.Context().Done()
	return nil
}

// mockWorker returns a worker that gets these tasks, and whose operations respond serves.
func mockWorker(t *testing.T, respond func(*wire.Operation) *wire.Result, tasks ...*wire.Task) *Worker {
	client := dialMock(t, func(server *grpc.Server) {
		wire.RegisterTasksServer(server, &fixedTasks{tasks: tasks})
		respondWith(server, respond)
	})
	return client.Group("group").Worker(WorkerOptions{Grace: -1, Logger: silent})
}

func TestAWorkerSkipsARejectedStartAndCancelsALostTaskAndSettlesBoth(t *testing.T) {
	const rejected, lost = 1, 2
	settled := make(chan uint64, 2)
	worker := mockWorker(t, func(operation *wire.Operation) *wire.Result {
		switch request := operation.Request.(type) {
		case *wire.Operation_Start:
			if request.Start.Task == lost {
				return &wire.Result{Response: &wire.Result_Start{}}
			}
		case *wire.Operation_Heartbeat:
			response := &wire.HeartbeatResponse{Lost: []*wire.LostTask{{Task: lost, Attempt: 1}}, Consumers: 1}
			return &wire.Result{Response: &wire.Result_Heartbeat{Heartbeat: response}}
		case *wire.Operation_Requeue:
			settled <- request.Requeue.Task
		case *wire.Operation_Fail:
			settled <- request.Fail.Task
		}
		return rejection(ErrTaskUnknown, RetryNever)
	}, &wire.Task{Task: rejected, Attempt: 1, MaxAttempts: 5}, &wire.Task{Task: lost, Attempt: 1, MaxAttempts: 5})
	started := handleUntil(worker, 2, nil)
	runWorker(t, worker)

	if first, second := awaitItem(t, settled), awaitItem(t, settled); first == second || len(started) != 1 {
		t.Fatalf("tasks %d and %d were settled, and %d handlers ran", first, second, len(started))
	}
	mustFail(t, context.Cause(<-started), ErrTaskUnknown)
}
