package coterie

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"coterie.dev/client/go/internal/wire"
)

// dialMock returns a client for a server on loopback that has only the registered services.
func dialMock(t *testing.T, register func(*grpc.Server)) *Client {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	// A sidecar responds to an unknown method in this way.
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		stream.SetTrailer(metadata.Pairs("coterie-code", "not_found", "coterie-retry", "never"))
		return status.Error(codes.Unimplemented, "")
	}))
	register(server)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return dialTo(t, "http://"+listener.Addr().String())
}

// olderMaps accepts every put, and would ignore its lifetime.
type olderMaps struct {
	wire.UnimplementedMapsServer
	puts atomic.Int64
}

func (m *olderMaps) Put(context.Context, *wire.PutRequest) (*wire.PutResponse, error) {
	return &wire.PutResponse{Revision: uint64(m.puts.Add(1))}, nil
}

// olderLocks grants the whole lock to every request.
type olderLocks struct {
	wire.UnimplementedLocksServer
	wire.UnimplementedOperationsServer
	released chan uint64
}

func (*olderLocks) Stream(stream wire.Operations_StreamServer) error {
	if _, err := stream.Recv(); err != nil {
		return err
	}
	granted := &wire.Result_Acquire{Acquire: &wire.AcquireResponse{Token: 7, TtlMs: 5000}}
	return stream.Send(&wire.ResultBatch{Results: []*wire.Result{{Response: granted}}})
}

func (l *olderLocks) Release(_ context.Context, request *wire.ReleaseLockRequest) (*wire.ReleaseLockResponse, error) {
	l.released <- request.Token
	return &wire.ReleaseLockResponse{}, nil
}

func mustNameFeature(t *testing.T, feature string, err error) {
	t.Helper()
	mustFail(t, err, ErrNotInThisVersion)
	if !strings.Contains(err.Error(), feature) || !strings.Contains(err.Error(), "upgrade the sidecar") || !isPermanent(err) {
		t.Errorf("the error for %s is %v", feature, err)
	}
}

func TestAnOlderSidecarRejectsEachFeatureByName(t *testing.T) {
	maps := new(olderMaps)
	client, ctx := dialMock(t, func(server *grpc.Server) { wire.RegisterMapsServer(server, maps) }), within(t)
	entries, queue := client.Map("map"), client.Group("group").Queue("queue")
	mustNameFeature(t, "expire", errorOf(entries.PutWith(ctx, "key", nil, PutOptions{TTL: time.Second})))
	mustNameFeature(t, "expire", errorOf(entries.PutWith(ctx, "key", nil, PutOptions{Ephemeral: true})))
	mustNameFeature(t, "expire", errorOf(entries.Touch(ctx, "key", 0)))
	mustNameFeature(t, "transactions", errorOf(entries.Transact(ctx, new(Transaction).Delete("key"))))
	mustNameFeature(t, "counters", errorOf(entries.Counter("key").Add(ctx, 1)))
	mustNameFeature(t, "rate limiters", entries.RateLimiter("key", 1, time.Second).Acquire(ctx, 1))
	mustNameFeature(t, "latches", errorOf(entries.Latch("key", 1).CountDown(ctx)))
	mustNameFeature(t, "schedules", errorOf(queue.SetSchedule(ctx, "daily", nil, ScheduleOptions{Cron: "@daily"})))
	mustNameFeature(t, "schedules", errorOf(queue.DeleteSchedule(ctx, "daily")))
	var listed error
	for _, listed = range queue.Schedules(ctx) {
	}
	mustNameFeature(t, "schedules", listed)
	if maps.puts.Load() != 0 {
		t.Error("an entry was stored without its lifetime")
	}
	must(t, errorOf(entries.PutWith(ctx, "key", nil, PutOptions{IfAbsent: true}))) // needs nothing new
}

func TestAWholeLockFromAnOlderSidecarIsNotTakenForAShare(t *testing.T) {
	locks := &olderLocks{released: make(chan uint64, 1)}
	client := dialMock(t, func(server *grpc.Server) {
		wire.RegisterLocksServer(server, locks)
		wire.RegisterOperationsServer(server, locks)
	})
	for _, acquire := range []func() (*Share, error){
		func() (*Share, error) { return client.Semaphore("lock", 3).Acquire(within(t), 1) },
		func() (*Share, error) { return client.ReadWriteLock("lock").TryRead(within(t)) },
	} {
		mustNameFeature(t, "semaphores", errorOf(acquire()))
		if token := awaitItem(t, locks.released); token != 7 {
			t.Errorf("token %d was released", token)
		}
	}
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

// pagedSchedules lists two schedules, one a page.
type pagedSchedules struct{ wire.UnimplementedTasksServer }

func (pagedSchedules) ListSchedules(_ context.Context, request *wire.ListSchedulesRequest) (*wire.ListSchedulesResponse, error) {
	return &wire.ListSchedulesResponse{Schedules: []*wire.Schedule{{Name: request.After + "a"}}, More: request.After == ""}, nil
}

func TestAListingOfSchedulesReadsAllPages(t *testing.T) {
	client := dialMock(t, func(server *grpc.Server) { wire.RegisterTasksServer(server, pagedSchedules{}) })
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
		task := &wire.Task{Task: uint64(id + 1), Attempt: 1, Value: []byte("0")}
		if err := stream.Send(&wire.ConsumeResponse{Kind: &wire.ConsumeResponse_Task{Task: task}}); err != nil {
			return err
		}
		<-next
	}
	return nil
}

func (f *forgetfulTasks) Drain(context.Context, *wire.DrainRequest) (*wire.DrainResponse, error) {
	if f.drains.Add(1) == 1 {
		close(f.drained)
	} else {
		f.again <- struct{}{}
	}
	return &wire.DrainResponse{}, nil
}

func TestAStoppingWorkerThatStillGetsATaskDrainsAgain(t *testing.T) {
	tasks := &forgetfulTasks{drained: make(chan struct{}), again: make(chan struct{}, 1)}
	client := dialMock(t, func(server *grpc.Server) { wire.RegisterTasksServer(server, tasks) })
	worker, finish := client.Group("group").Worker(WorkerOptions{Grace: time.Hour}), make(chan struct{})
	started := handleUntil(worker, 2, finish)
	stop, _ := runWorker(t, worker)
	defer close(finish)
	awaitItem(t, started)
	stop()
	awaitItem(t, tasks.again)
}
