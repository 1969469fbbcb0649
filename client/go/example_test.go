package coterie_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	coterie "coterie.dev/client/go"
)

// report stands for work that only the leader may do.
func report(_ context.Context, _ coterie.Term) error {
	fmt.Println("leads")
	return nil
}

func ExampleMember_Lead() {
	ctx := context.Background()
	client, err := coterie.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	err = client.Group("reporters").Lead(ctx, coterie.JoinOptions{}, func(ctx context.Context, term coterie.Term) error {
		return report(ctx, term) // pass the term with every write, and return when ctx ends
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: leads
}

func ExampleQueue() {
	ctx := context.Background()
	client, err := coterie.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	if _, err := client.Group("office").Create(ctx, nil); err != nil {
		log.Fatal(err)
	}

	mail := client.Group("office").Queue("mail")
	letter, err := mail.Submit(ctx, []byte("to: somebody")) // returns once the task is replicated
	if err != nil {
		log.Fatal(err)
	}
	for task, err := range mail.Consume(ctx, 10) { // usually in another process; holds at most ten tasks
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s\n", task.Value())
		if err := task.Reply(ctx, []byte("delivered")); err != nil {
			log.Print(err) // for example, the task was redelivered to another consumer
		}
		break
	}
	reply, err := letter.End(ctx) // waits until a consumer has settled the task
	fmt.Printf("%s %v\n", reply, err)
	// Output:
	// to: somebody
	// delivered <nil>
}

func ExampleMap() {
	ctx := context.Background()
	client, err := coterie.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	settings := client.Map("settings")
	defer settings.Delete(ctx, "mode")
	made, err := settings.PutIf(ctx, "mode", []byte("fast"), 0) // revision 0: only if the key does not exist
	if err != nil {
		log.Fatal(err)
	}
	if _, err := settings.Put(ctx, "mode", []byte("slow")); err != nil {
		log.Fatal(err)
	}
	_, err = settings.PutIf(ctx, "mode", []byte("faster"), made)
	fmt.Println(errors.Is(err, coterie.ErrRevisionMismatch)) // the entry has changed since that revision
	// Output: true
}

func ExampleLock() {
	ctx := context.Background()
	client, err := coterie.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	guard, err := client.Lock("nightly").Acquire(ctx) // waits until the lock is granted
	if err != nil {
		log.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		fmt.Println("works under a token:", guard.Token() > 0) // pass the token to the protected resource
	}()
	select {
	case <-done:
	case <-guard.Lost():
		log.Fatal("stop at once: ", guard.Err())
	}
	if err := guard.Release(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: works under a token: true
}

func ExampleMessages() {
	ctx := context.Background()
	client, err := coterie.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	member, err := client.Group("choir").Join(ctx, coterie.JoinOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Leave(ctx)
	go func() {
		for message, err := range client.Group("choir").Messages("chat").Receive(ctx, member.ID()) {
			if err != nil {
				log.Fatal(err)
			}
			if err := message.Reply(ctx, []byte("I do")); err != nil {
				log.Print(err) // for example, the sender has stopped waiting
			}
		}
	}()

	chat := client.Group("choir").Messages("chat") // senders and receivers use the same name
	for {
		answer, err := chat.SendToLeader(ctx, []byte("who leads?")) // or Send(ctx, member, …), SendToAll(ctx, …)
		if errors.Is(err, coterie.ErrNotReceiving) {
			continue // the receiver has not registered yet
		}
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s\n", answer)
		break
	}
	// Output: I do
}

func ExampleWorker() {
	ctx := context.Background()
	client, err := coterie.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	if _, err := client.Group("shop").Create(ctx, nil); err != nil {
		log.Fatal(err)
	}
	running, stop := context.WithCancel(ctx) // usually signal.NotifyContext
	stopped := make(chan error)

	worker := client.Group("shop").Worker(coterie.WorkerOptions{})
	coterie.Handle(worker, "prices", coterie.HandlerOptions{Concurrency: 8},
		func(ctx context.Context, task *coterie.Task, items []int) (int, error) {
			if len(items) == 0 {
				return 0, coterie.Permanent(errors.New("no items")) // a dead letter; any other error requeues the task
			}
			return 10 * len(items), nil
		})
	go func() { stopped <- worker.Run(running) }() // stops gracefully when its context ends

	order, err := coterie.NewTypedQueue[[]int, int](client.Group("shop").Queue("prices"), nil).Submit(ctx, []int{4, 7})
	if err != nil {
		log.Fatal(err)
	}
	price, err := order.End(ctx)
	stop()
	fmt.Println(price, err, <-stopped)
	// Output: 20 <nil> <nil>
}

func ExampleQueue_SetSchedule() {
	ctx := context.Background()
	client, err := coterie.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	if _, err := client.Group("office").Create(ctx, nil); err != nil {
		log.Fatal(err)
	}
	reports := client.Group("office").Queue("reports")
	nightly, err := reports.SetSchedule(ctx, "nightly", nil, coterie.ScheduleOptions{Cron: "30 2 * * *"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(nightly.NextDue.UTC().Format("15:04"))
	// Output: 02:30
}

func ExampleSemaphore() {
	ctx := context.Background()
	client, err := coterie.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	share, err := client.Semaphore("exports", 3).Acquire(ctx, 2) // waits for two of three permits
	if err != nil {
		log.Fatal(err)
	}
	defer share.Release(ctx)
	_, err = client.Semaphore("exports", 3).TryAcquire(ctx, 2)
	fmt.Println(errors.Is(err, coterie.ErrLockHeld))
	// Output: true
}

func ExampleMap_Transact() {
	ctx := context.Background()
	client, err := coterie.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	seats := client.Map("seats")
	defer seats.Transact(ctx, new(coterie.Transaction).Delete("12A").Delete("sold"))
	capacity := int64(180)
	result, err := seats.Transact(ctx, new(coterie.Transaction).
		IfAbsent("12A").
		Put("12A", []byte("Ada")).
		Add("sold", 1, coterie.AddOptions{Max: &capacity}))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("sold:", result.Changes[1].Sum)
	// Output: sold: 1
}

func ExampleRateLimiter() {
	ctx := context.Background()
	client, err := coterie.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	defer client.Map("limits").Delete(ctx, "ada")
	limiter := client.Map("limits").RateLimiter("ada", 2, time.Hour)
	for range 3 {
		fmt.Println(limiter.TryAcquire(ctx, 1)) // or Acquire, which waits for the next window
	}
	// Output:
	// true <nil>
	// true <nil>
	// false <nil>
}

func ExampleRetryPolicy() {
	ctx := context.Background()
	client, err := coterie.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	policy := coterie.RetryPolicy{FirstPause: 100 * time.Millisecond, Jitter: 0.5, Total: time.Minute}
	err = policy.Do(ctx, func(ctx context.Context) error {
		_, err := client.Map("visits").Counter("home").Add(ctx, 1) // repeated only if it certainly had no effect
		return err
	})
	fmt.Println(err)
	// Output: <nil>
}
