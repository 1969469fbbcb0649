package coterie

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// testTimeout limits the wait for a condition that should hold soon.
const testTimeout = 20 * time.Second

// cluster is shared by all tests of this package.
var cluster struct {
	endpoints, sockets []string
	worker             string // the example program
}

func TestMain(m *testing.M) {
	os.Exit(func() int {
		stop, err := start()
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer stop()
		// The examples connect with FromEnv.
		if err := os.Setenv("COTERIE_ENDPOINT", cluster.endpoints[0]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		return m.Run()
	}())
}

// start runs a cluster of processes, and builds the example program. The tests call its three members, or three client
// sidecars if COTERIE_TEST_SIDECARS is "clients".
func start() (stop func(), err error) {
	called, clients := "member-", "0"
	switch sidecars := os.Getenv("COTERIE_TEST_SIDECARS"); sidecars {
	case "", "members":
	case "clients":
		called, clients = "client-", "3"
	default:
		return nil, fmt.Errorf("COTERIE_TEST_SIDECARS is %q; use members or clients", sidecars)
	}

	programs := os.Getenv("COTERIE_BIN")
	if programs == "" {
		programs = filepath.Join("..", "..", "target", "debug")
	}
	program := filepath.Join(programs, "coterie")
	if _, err := os.Stat(program); err != nil {
		const advice = "run `cargo build --bins`, or set COTERIE_BIN to the directory with coterie and coterie-sidecar"
		return nil, fmt.Errorf("find the cluster's binaries: %w: %s", err, advice)
	}
	directory, err := os.MkdirTemp("", "coterie-go-")
	if err != nil {
		return nil, err
	}
	cluster.worker = filepath.Join(directory, "worker")
	if buildLog, err := exec.Command("go", "build", "-o", cluster.worker, "./examples/worker").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build the example: %w: %s", err, buildLog)
	}
	sidecar := filepath.Join(programs, "coterie-sidecar")
	up := exec.Command(program, "up", "--members", "3", "--clients", clients, "--api-port", "0", "--sidecar", sidecar)
	up.Stderr = os.Stderr
	output, err := up.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := up.Start(); err != nil {
		return nil, fmt.Errorf("start the cluster: %w", err)
	}
	stop = func() {
		_ = up.Process.Signal(syscall.SIGTERM)
		_ = up.Wait()
		_ = os.RemoveAll(directory)
	}
	lines := bufio.NewScanner(output)
	for lines.Scan() {
		fields := strings.Fields(lines.Text())
		switch {
		case strings.HasPrefix(lines.Text(), called):
			cluster.endpoints = append(cluster.endpoints, fields[1])
			cluster.sockets = append(cluster.sockets, fields[2])
		case strings.HasPrefix(lines.Text(), "ready"):
			go func() {
				for lines.Scan() { // drain the output, so that the cluster never blocks on it
				}
			}()
			return stop, nil
		}
	}
	stop()
	return nil, fmt.Errorf("the cluster ended before it was ready")
}

// dial returns a client for the sidecar with this index.
func dial(t *testing.T, sidecar int) *Client {
	t.Helper()
	return dialTo(t, cluster.endpoints[sidecar])
}

func dialTo(t testing.TB, endpoint string) *Client {
	t.Helper()
	client, err := Dial(endpoint)
	must(t, err)
	t.Cleanup(func() { _ = client.CloseWithin(0) })
	return client
}

var (
	names sync.Map // by test
	runs  atomic.Int64
)

// name returns a primitive name that is unique to this run of the test.
func name(t *testing.T) string {
	name, _ := names.LoadOrStore(t, fmt.Sprintf("%s-%d", t.Name(), runs.Add(1)))
	return name.(string)
}

// within returns a context that ends after testTimeout.
func within(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// join returns a member that leaves when the test ends.
func join(t *testing.T, group *Group) *Member {
	t.Helper()
	member, err := group.Join(within(t), JoinOptions{Metadata: map[string]string{"test": t.Name()}})
	must(t, err)
	t.Cleanup(func() { _ = member.Leave(context.Background()) })
	return member
}

// leads waits until a member may act as leader.
func leads(t *testing.T, member *Member) Term {
	t.Helper()
	term, err := member.untilLeading(within(t))
	must(t, err)
	return term
}

// eventually polls until a condition holds.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for ctx := within(t); !holds(); {
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("not within %v: %s", testTimeout, what)
		}
	}
}

// awaitClosed waits for a channel to be closed.
func awaitClosed(t *testing.T, what string, done <-chan struct{}) {
	t.Helper()
	select {
	case <-done:
	case <-time.After(testTimeout):
		t.Fatalf("not within %v: %s", testTimeout, what)
	}
}

// startProxy forwards connections to the sidecar with this index. cut closes those that are open.
// Only what is particular to Go needs it: tests/sdks has the scenarios of broken and silent connections.
func startProxy(t *testing.T, sidecar int) (endpoint string, cut func()) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var open sync.Map // of net.Conn
	cut = func() {
		for connection := range open.Range {
			_ = connection.(net.Conn).Close()
		}
	}
	t.Cleanup(func() {
		_ = listener.Close()
		cut()
	})

	forward := func(from, to net.Conn) {
		_, _ = io.Copy(to, from)
		_, _ = from.Close(), to.Close()
	}
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", strings.TrimPrefix(cluster.endpoints[sidecar], "http://"))
			if err != nil {
				_ = near.Close()
				continue
			}
			open.Store(near, nil)
			go forward(near, far)
			go forward(far, near)
		}
	}()
	return "http://" + listener.Addr().String(), cut
}

// mustFail requires an error with this code.
func mustFail(t *testing.T, err error, code Code) {
	t.Helper()
	if !errors.Is(err, code) {
		t.Fatalf("got %v; want %s", err, code)
	}
}

// inBackground starts a call, and returns the channel of its result.
func inBackground(call func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	return result
}

// awaitItem waits for the next item of a channel.
func awaitItem[T any](t *testing.T, items <-chan T) T {
	t.Helper()
	select {
	case item := <-items:
		return item
	case <-time.After(testTimeout):
		t.Fatalf("nothing arrived within %v", testTimeout)
		panic("unreachable")
	}
}

// briefly returns a context for a wait that must not succeed.
func briefly(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	t.Cleanup(cancel)
	return ctx
}

// errorOf drops the result of a call.
func errorOf[T any](_ T, err error) error { return err }
