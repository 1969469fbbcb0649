package coterie

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"coterie.dev/client/go/internal/wire"
)

const (
	// lockTTL is the time to live of a lock's lease: how long the lock stays held while its process is paused.
	lockTTL = 5 * time.Second
	// renewMin is the shortest interval between two renewals.
	renewMin = 20 * time.Millisecond
)

// lockLease holds a whole lock for a [LockGuard], or a part of one for a [Share].
type lockLease struct {
	lock         *Lock
	stream       *operationStream // the lock ends with it
	token        Token            // 0 for a share
	share        uint64           // 0 for a whole lock
	lifetime     context.Context  // ends when the lock is released
	end          context.CancelFunc
	lost         chan struct{}
	tasks        sync.WaitGroup
	unblockClose func() // tells [Client.Close] that it need not wait for this holder

	mu     sync.Mutex
	valid  validity
	reason error // why the lock is not held any more
}

// newLockLease returns the lease of a grant. It is not valid before [lockLease.start].
func newLockLease(lock *Lock, granted *wire.AcquireResponse, stream *operationStream) *lockLease {
	lease := &lockLease{lock: lock, stream: stream, token: Token(granted.Token), share: granted.Share, lost: make(chan struct{})}
	lease.unblockClose = func() {}
	lease.lifetime, lease.end = context.WithCancel(context.Background())
	return lease
}

// start renews the lease in the background from here on. If it fails, it releases the lock.
func (l *lockLease) start(ctx context.Context, valid validity) error {
	l.valid = valid
	l.stream.attach(l)
	starting, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()

	var err error
	if end, ok := l.lock.client.holders.begin(func() {}); ok {
		l.unblockClose = sync.OnceFunc(end)
	} else {
		err = clientClosed()
	}

	// Validity counts from the request, so little of it is left after a long wait. Renew first.
	if err == nil && valid.until.remaining() < lockTTL/2 {
		err = l.renew(starting)
	}
	if err = cmp.Or(l.Err(), err); err != nil {
		_ = l.Release(starting) // if this fails too, the lease expires
		return err
	}

	l.tasks.Go(l.renewLoop)
	return nil
}

func (l *lockLease) streamBroke(cause *Error) {
	l.markLost(&Error{Code: ErrTokenUnknown, Message: "the lock ended with its connection: " + cause.Message, Retry: RetryNever})
}

// IsHeld reports whether the lock is guaranteed to be held at this moment. Check it immediately before you act.
//
// While it returns true, no conflicting request is granted, provided that clocks run at about the same rate. If your
// process is paused after the check, only the fencing token of a whole lock protects the resource. The
// same holds if something between you and the sidecar resets the connection, which frees the lock before you can see it.
func (l *lockLease) IsHeld() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reason == nil && !l.valid.until.isPast()
}

// Lost returns a channel that is closed when the lock is lost. Stop the protected work immediately. Release
// does not close the channel.
func (l *lockLease) Lost() <-chan struct{} { return l.lost }

// Err returns why the lock was lost, or nil if it was not.
func (l *lockLease) Err() error {
	select {
	case <-l.lost:
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.reason
	default:
		return nil
	}
}

// Release releases the lock, which is then granted to the next waiter. From this call on, IsHeld returns
// false. Release also works with a context that has ended, so you can defer it.
//
// It fails with [ErrTokenUnknown] if the lock was already lost: your work may have overlapped with the next holder's.
// After any other error, the lease expires by itself.
func (l *lockLease) Release(ctx context.Context) error {
	defer l.unblockClose()
	l.markEnded(&Error{Code: ErrTokenUnknown, Message: "the lock was released", Retry: RetryNever})
	l.end()
	l.tasks.Wait()
	l.stream.detach(l)

	err := cleanUp(ctx, l.sendRelease)
	return cmp.Or(l.Err(), err)
}

// markLost tells the holder that the lock is lost, unless it has ended before.
func (l *lockLease) markLost(reason error) {
	if l.markEnded(reason) {
		close(l.lost)
	}
}

// markEnded records why the lock is not held any more, and reports whether this is the first such call.
func (l *lockLease) markEnded(reason error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reason != nil {
		return false
	}
	l.reason = reason
	return true
}

func (l *lockLease) sendRelease(ctx context.Context) error {
	client := l.lock.client
	request := &wire.ReleaseLockRequest{
		Lock: l.lock.name, PartitionGroup: l.lock.partitionGroup, Token: uint64(l.token), Share: l.share,
	}
	_, err := client.locks.Release(ctx, request)
	return err
}

// renew extends the lease. The new validity counts from before the request.
func (l *lockLease) renew(ctx context.Context) error {
	client := l.lock.client
	at := now()
	request := &wire.RenewLockRequest{
		Lock: l.lock.name, PartitionGroup: l.lock.partitionGroup, Token: uint64(l.token), Share: l.share,
	}
	renewed, err := client.locks.Renew(ctx, request)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.valid = newValidity(at, renewed.TtlMs)
	return nil
}

// renewLoop renews the lease until the lock is released or lost.
func (l *lockLease) renewLoop() {
	defer l.stream.detach(l)
	for l.validFor() > 0 && l.Err() == nil && l.lifetime.Err() == nil {
		left := l.validFor()
		select {
		case <-time.After(min(max(left/3, renewMin), left)):
			renewing, cancel := context.WithTimeout(l.lifetime, min(confirmTimeout, l.validFor()))
			// After any other error, retry until the validity ends.
			if err := l.renew(renewing); errors.Is(err, ErrTokenUnknown) {
				l.markLost(err)
			}
			cancel()
		case <-l.lost:
		case <-l.lifetime.Done():
		}
	}

	var cause string
	switch {
	case l.validFor() == 0:
		cause = l.valid.lapseCause() // only this goroutine changes the validity
		expired := "the lock was not renewed in time: another process may hold it"
		l.markLost(&Error{Code: ErrTokenUnknown, Message: expired, Retry: RetryNever})
	case l.Err() != nil:
		cause = l.Err().Error()
	default:
		return
	}
	l.lock.client.logLoss("lock lost", "lock", l.lock.name, "token", l.token, "cause", cause)
	l.unblockClose()

	// The sidecar may still hold the lease. If this fails, the lease expires.
	_ = l.sendRelease(l.lifetime)
}

// validFor returns how long the lock is guaranteed to stay held without another renewal.
func (l *lockLease) validFor() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.valid.until.remaining()
}
