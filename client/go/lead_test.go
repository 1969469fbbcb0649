package coterie

import (
	"bufio"
	"context"
	"errors"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestWorkStopsBeforeTheNextLeaderStartsAndRestartsOnReelection(t *testing.T) {
	first := join(t, dial(t, 0).Group(name(t)))
	leads(t, first)
	second := join(t, dial(t, 1).Group(name(t)))
	done := errors.New("all is done")
	var terms []Term
	between := make(chan Term, 1)
	err := first.Lead(within(t), func(ctx context.Context, term Term) error {
		terms = append(terms, term)
		if guarded, ok := first.Guard(); !ok || guarded != term {
			t.Errorf("work runs in term %d while the guard returns %d, %v", term, guarded, ok)
		}
		if len(terms) == 2 {
			return done
		}
		_, err := first.Group().StepDown(within(t), "")
		must(t, err)
		awaitClosed(t, "the work's context is cancelled", ctx.Done())
		if cause := context.Cause(ctx); !errors.Is(cause, ErrLeadershipEnded) {
			t.Errorf("the work was cancelled with cause %v", cause)
		}
		if _, ok := second.Guard(); ok {
			t.Error("the second member leads before the first has released")
		}
		go func() {
			_ = second.Lead(within(t), func(_ context.Context, term Term) error {
				between <- term
				return nil
			})
		}()
		return nil
	})
	if err != done {
		t.Errorf("got %v", err)
	}
	if next := <-between; next != terms[0]+1 || terms[1] != next+1 {
		t.Errorf("the first member led in terms %v, and the second in %d", terms, next)
	}
}

func TestTheNextWorkerLeadsWithinASecondWhenTheLeadersProcessIsKilled(t *testing.T) {
	first := work(t, 0, "first")
	first.until(t, "leads in term")
	second := work(t, 1, "second")
	second.until(t, "is member")
	first.until(t, "got report") // a worker has completed a task

	killed := time.Now()
	must(t, first.command.Process.Signal(syscall.SIGKILL))
	second.until(t, "leads in term")
	if took := time.Since(killed); took > time.Second {
		t.Errorf("the failover took %v", took)
	}
	second.until(t, "got report")
	must(t, second.command.Process.Signal(syscall.SIGTERM))
	second.until(t, "left")
}

func TestCloseWaitsForTheLastWriteOfALeader(t *testing.T) {
	client := dial(t, 0)
	started, written := make(chan struct{}), make(chan error, 1)
	leading := inBackground(func() error {
		return client.Group(name(t)).Lead(within(t), JoinOptions{}, func(ctx context.Context, _ Term) error {
			close(started)
			<-ctx.Done()
			written <- errorOf(client.Map(name(t)).Put(within(t), "last", nil))
			return nil
		})
	})
	awaitClosed(t, "the work starts", started)

	must(t, client.Close())
	must(t, awaitItem(t, written))
	mustFail(t, awaitItem(t, leading), ErrUnreachable)
}

func TestNoGoroutineOutlivesLeaveReleaseAndClose(t *testing.T) {
	before := runtime.NumGoroutine()
	client, err := Dial(cluster.endpoints[0])
	must(t, err)
	member, err := client.Group(name(t)).Join(within(t), JoinOptions{})
	must(t, err)
	leads(t, member)
	guard, err := client.Lock(name(t)).Acquire(within(t))
	must(t, err)
	for _, err := range client.Group(name(t)).Watch(within(t)) {
		must(t, err)
		break
	}
	must(t, guard.Release(within(t)))
	must(t, member.Leave(within(t)))
	must(t, client.Close())
	eventually(t, "as many goroutines as before", func() bool { return runtime.NumGoroutine() <= before })
}

// worker is a process of the example program.
type worker struct {
	command *exec.Cmd
	lines   chan string
}

func work(t *testing.T, sidecar int, as string) worker {
	t.Helper()
	command := exec.Command(cluster.worker, "-group", name(t), "-name", as, "-every", "50ms")
	command.Env = append(command.Environ(), "COTERIE_SOCKET="+cluster.sockets[sidecar])
	output, err := command.StdoutPipe()
	must(t, err)
	must(t, command.Start())
	lines := make(chan string)
	over := make(chan struct{})
	go func() {
		defer close(lines)
		for scanner := bufio.NewScanner(output); scanner.Scan(); {
			select {
			case lines <- scanner.Text():
			case <-over:
			}
		}
	}()
	t.Cleanup(func() {
		close(over)
		_ = command.Process.Kill()
		_ = command.Wait()
	})
	return worker{command: command, lines: lines}
}

// until waits for an output line that contains the text.
func (w worker) until(t *testing.T, what string) {
	t.Helper()
	var output []string
	for timeout := time.After(testTimeout); ; {
		select {
		case text, more := <-w.lines:
			if !more {
				t.Fatalf("the worker exited before it printed %q: %q", what, output)
			}
			if strings.Contains(text, what) {
				return
			}
			output = append(output, text)
		case <-timeout:
			t.Fatalf("the worker did not print %q: %q", what, output)
		}
	}
}
