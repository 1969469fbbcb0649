// Worker is an example application. It joins a group, submits tasks while it leads, and consumes tasks all the time.
//
// It prints one line per event, and finds its sidecar through COTERIE_SOCKET or COTERIE_ENDPOINT. Start it several
// times and kill the leader: another worker takes over with a higher term.
//
//	go run ./examples/worker -group workers -name one
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	coterie "coterie.dev/client/go"
)

// rejoinDelay is how long to wait before joining again.
const rejoinDelay = 500 * time.Millisecond

func main() {
	group := flag.String("group", "workers", "the group")
	name := flag.String("name", "worker", "the name of this worker")
	every := flag.Duration("every", time.Second, "how often the leader submits a task")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	client, err := coterie.FromEnv()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	defer client.Close()
	worker := worker{name: *name, every: *every, group: client.Group(*group)}
	if err := worker.run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

type worker struct {
	name  string
	every time.Duration
	group *coterie.Group
}

// run joins the group, and joins again whenever the membership is lost, until the context ends.
func (w worker) run(ctx context.Context) error {
	for {
		member, err := w.group.Join(ctx, coterie.JoinOptions{Metadata: map[string]string{"name": w.name}})
		var rejection *coterie.Error
		switch {
		case err == nil:
			w.logf("is member %d", member.ID())
			w.work(ctx, member)
		case ctx.Err() != nil:
			return nil
		case errors.As(err, &rejection) && rejection.Retry == coterie.RetryNever:
			return err
		default:
			w.logf("cannot join yet: %v", err)
		}
		select {
		case <-time.After(rejoinDelay):
		case <-ctx.Done():
			return nil
		}
	}
}

// work consumes tasks, and leads when elected, until the membership or the context ends.
func (w worker) work(ctx context.Context, member *coterie.Member) {
	ctx, stop := context.WithCancel(ctx)
	consumed := make(chan struct{})
	go func() {
		defer close(consumed)
		w.consume(ctx)
	}()
	for ctx.Err() == nil {
		err := member.Lead(ctx, w.lead)
		if errors.Is(err, coterie.ErrMemberUnknown) {
			break
		}
		w.logf("stopped leading: %v", err)
	}
	stop()
	<-consumed
	if err := member.Leave(context.Background()); err != nil {
		w.logf("leave: %v", err)
	}
	w.logf("left")
}

// lead submits tasks at an interval, and waits for each reply.
func (w worker) lead(ctx context.Context, term coterie.Term) error {
	w.logf("leads in term %d", term)
	tick := time.NewTicker(w.every)
	defer tick.Stop()
	for number := 1; ; number++ {
		task, err := w.group.Queue("reports").Submit(ctx, fmt.Appendf(nil, "report %d of term %d", number, term))
		if err != nil {
			return err
		}
		reply, err := task.End(ctx)
		if err != nil {
			return err
		}
		w.logf("got %s", reply)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// consume processes one task at a time.
func (w worker) consume(ctx context.Context) {
	for task, err := range w.group.Queue("reports").Consume(ctx, 1) {
		if err != nil {
			w.logf("stopped consuming: %v", err)
			return
		}
		if err := task.Reply(ctx, fmt.Appendf(nil, "%s, by %s", task.Value(), w.name)); err != nil {
			w.logf("reply: %v", err)
		}
	}
}

func (w worker) logf(format string, values ...any) {
	fmt.Printf("worker %s: %s\n", w.name, fmt.Sprintf(format, values...))
}
