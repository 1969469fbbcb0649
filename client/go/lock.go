package coterie

import (
	"context"
	"errors"
	"sync"
	"time"

	"coterie.dev/client/go/internal/wire"
)

const (
	// lease is how long a lock stays held by a process that is gone.
	lease = 5 * time.Second
	// waitMax is the longest that a sidecar lets one request wait. An older one answers after an hour, and is asked again.
	waitMax = 366 * 24 * time.Hour
	// renewMin is the shortest pause between two renewals.
	renewMin = 20 * time.Millisecond
)

// Lock is a handle of one lock: one holder at a time, in the order of asking, each with a fencing [Token] that only rises. It
// holds nothing by itself.
type Lock struct {
	client          *Client
	name, partition string
}

// InPartitionGroup gives a handle of the same name in another partition group.
func (l *Lock) InPartitionGroup(name string) *Lock {
	return &Lock{client: l.client, name: l.name, partition: name}
}

// Name is the lock's.
func (l *Lock) Name() string { return l.name }

// Create makes the lock if there is none, and says how it is replicated. Only needed where that is to be otherwise than its
// partition group has it. It fails with [ErrExistsDifferently] if there is one that is replicated otherwise.
func (l *Lock) Create(ctx context.Context, as Replication) (Replication, error) {
	request := &wire.CreateLockRequest{Lock: l.name, PartitionGroup: l.partition, Replication: as.wire()}
	made, err := write(ctx, l.client, l.client.locks.Create, request)
	return replication(made.GetReplication()), err
}

// Acquire waits for the lock, in the order of asking, until the context ends. Then it leaves the queue, releases a lock that was
// granted meanwhile, and fails with [ErrLockHeld]. After a broken connection it asks again, at the end of the queue.
func (l *Lock) Acquire(ctx context.Context) (*LockGuard, error) {
	waited, pause := false, newPause()
	for {
		guard, err := l.acquire(ctx, waitMax)
		if err == nil {
			return guard, nil
		}
		waited = waited || errors.Is(err, ErrLockHeld) || errors.Is(err, ErrUnknown)
		if waited && ctx.Err() != nil {
			message := "the lock was not granted in time: " + err.Error()
			return nil, &Error{Code: ErrLockHeld, Message: message, Retry: RetryLater, cause: ctx.Err()}
		}
		switch {
		case errors.Is(err, ErrLockHeld):
		case errors.Is(err, ErrTokenUnknown), errors.Is(err, Code("session_unknown")), errors.Is(err, Code("expired")):
			// The place in the queue is gone, with the session of the sidecar for example.
			pause.wait(ctx)
		default:
			return nil, err
		}
	}
}

// TryAcquire takes the lock if it is free; else it fails with [ErrLockHeld].
func (l *Lock) TryAcquire(ctx context.Context) (*LockGuard, error) {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	return l.acquire(ctx, 0)
}

// acquire asks once, and waits at most so long.
func (l *Lock) acquire(ctx context.Context, wait time.Duration) (*LockGuard, error) {
	known, done := l.client.identities.mint()
	defer done()
	at := now()
	granted, err := repeat(ctx, l.client, &known, func() (*wire.AcquireResponse, bool, *Error) {
		return l.attempt(ctx, known, wait)
	})
	if err != nil {
		return nil, err
	}
	life, end := context.WithCancel(context.Background())
	guard := &LockGuard{lock: l, token: Token(granted.Token), life: life, end: end, lost: make(chan struct{})}
	guard.until = at.after(milliseconds(granted.TtlMs))
	// It may have been granted long after it was asked for: then that says little, and it is asked about.
	if guard.until.remaining() < lease/2 {
		renewing, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if err := guard.renew(renewing); err != nil {
			_ = guard.Release(renewing) // if this fails too, the lease runs out
			return nil, err
		}
	}
	guard.tasks.Go(guard.keep)
	return guard, nil
}

// LockInfo is how a lock stands.
type LockInfo struct {
	// Token is the holder's; 0: it is free.
	Token Token
	// Sidecar is the cluster member that the holder is beside; empty if it is free.
	Sidecar string
	// Waiting is how many wait for it.
	Waiting int
}

// Get says who holds the lock, and how many wait for it.
func (l *Lock) Get(ctx context.Context) (LockInfo, error) {
	found, err := read(ctx, l.client, l.client.locks.Get, &wire.GetLockRequest{Lock: l.name, PartitionGroup: l.partition})
	if err != nil {
		return LockInfo{}, err
	}
	return lockInfo(found), nil
}

func lockInfo(found *wire.Lock) LockInfo {
	return LockInfo{Token: Token(found.Token), Sidecar: found.Sidecar, Waiting: int(found.Waiting)}
}

// LockGuard is a lock that is held, by a lease that is renewed until [LockGuard.Release]. When this process ends, the lease
// runs out after 5 s.
type LockGuard struct {
	lock  *Lock
	token Token
	life  context.Context // until it is released
	end   context.CancelFunc
	lost  chan struct{}
	tasks sync.WaitGroup

	mu     sync.Mutex
	until  moment // surely held until then
	reason error  // why it is held no more
}

// Token is the fencing token. Hand it to whatever the lock protects.
func (g *LockGuard) Token() Token { return g.token }

// Fence returns the fence of this holder for [Map.Fenced].
func (g *LockGuard) Fence() Fence {
	return Fence{Lock: g.lock.name, PartitionGroup: g.lock.partition, Token: uint64(g.token)}
}

// IsHeld says whether the lock is surely held right now. Ask at the moment of acting: nobody else is granted it while this says
// yes, given that clocks run at about the same rate. A process that is paused after it asked is protected only by the token.
func (g *LockGuard) IsHeld() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.reason == nil && !g.until.isPast()
}

// Lost is closed when the lock is lost: stop what it protects, at once. It is not closed by [LockGuard.Release].
func (g *LockGuard) Lost() <-chan struct{} { return g.lost }

// Err says why the lock was lost; nil while it is held.
func (g *LockGuard) Err() error {
	select {
	case <-g.lost:
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.reason
	default:
		return nil
	}
}

// Release gives the lock back; the next one in the queue is granted it. From the moment of calling [LockGuard.IsHeld] says no.
// It fails with [ErrTokenUnknown] if the lock was lost before: what was done under it may have overlapped with what the next
// one did. After any other error the lease runs out by itself. It also releases under a context that has ended, so it can be
// deferred.
func (g *LockGuard) Release(ctx context.Context) error {
	g.give(&Error{Code: ErrTokenUnknown, Message: "the lock was released", Retry: RetryNever})
	g.end()
	g.tasks.Wait()
	return cleanUp(ctx, g.giveBack)
}

// give records why the lock is held no more; it says whether that is news.
func (g *LockGuard) give(reason error) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.reason != nil {
		return false
	}
	g.reason = reason
	return true
}

func (g *LockGuard) giveBack(ctx context.Context) error {
	client := g.lock.client
	request := &wire.ReleaseLockRequest{Lock: g.lock.name, PartitionGroup: g.lock.partition, Token: uint64(g.token)}
	_, err := write(ctx, client, client.locks.Release, request)
	return err
}

// renew extends the lease. How long that is counts from before the question.
func (g *LockGuard) renew(ctx context.Context) error {
	client := g.lock.client
	at := now()
	request := &wire.RenewLockRequest{Lock: g.lock.name, PartitionGroup: g.lock.partition, Token: uint64(g.token)}
	renewed, err := read(ctx, client, client.locks.Renew, request)
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.until = at.after(milliseconds(renewed.TtlMs))
	return nil
}

// keep renews the lease until the lock is released or lost.
func (g *LockGuard) keep() {
	for {
		left := g.left()
		if left == 0 {
			expired := "nobody vouched for the lock in time: another may hold it now"
			if g.give(&Error{Code: ErrTokenUnknown, Message: expired, Retry: RetryNever}) {
				close(g.lost)
				// Nobody acts on it here any more: let the next one have it. Else its lease does.
				_ = g.giveBack(g.life)
			}
			return
		}
		select {
		case <-time.After(min(max(left/3, renewMin), left)):
		case <-g.life.Done():
			return
		}
		renewing, cancel := context.WithTimeout(g.life, min(patience, g.left()))
		err := g.renew(renewing)
		cancel()
		// After any other error it is asked again as long as there is time.
		if errors.Is(err, ErrTokenUnknown) {
			if g.give(err) {
				close(g.lost)
			}
			return
		}
	}
}

// left is how long the lock is surely held without further word.
func (g *LockGuard) left() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.until.remaining()
}
