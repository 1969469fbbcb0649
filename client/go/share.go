package coterie

import (
	"context"
	"math"
)

// permitsMax is the most permits of a semaphore. It fits an int on every platform.
const permitsMax = math.MaxInt32

// Share is a held share of a lock: some permits of a [Semaphore], or the read lock of a [ReadWriteLock]. It is renewed,
// lost and released like a [LockGuard]. It has no fencing token, because it does not exclude other holders.
type Share struct{ *lockLease }

func share(lease *lockLease, err error) (*Share, error) {
	if err != nil {
		return nil, err
	}
	return &Share{lease}, nil
}

// Semaphore is a handle to a lock whose holders share a number of permits. Requests are granted in order, so a small
// request never overtakes a large one.
type Semaphore struct {
	lock *Lock
	of   int
}

// Semaphore returns a handle to the named lock as a semaphore of so many permits. The cluster does not store the
// number: each request is granted by the number of its own handle.
func (c *Client) Semaphore(name string, of int) *Semaphore {
	return &Semaphore{lock: c.Lock(name), of: of}
}

// InPartitionGroup returns a handle to the semaphore of the same name in another partition group.
func (s *Semaphore) InPartitionGroup(name string) *Semaphore {
	return &Semaphore{lock: s.lock.InPartitionGroup(name), of: s.of}
}

// Name returns the name of the semaphore's lock.
func (s *Semaphore) Name() string { return s.lock.name }

// Get reads the permits that are held and the number of waiters.
func (s *Semaphore) Get(ctx context.Context) (LockInfo, error) { return s.lock.Get(ctx) }

// Acquire waits for so many permits until the context ends, like [Lock.Acquire].
func (s *Semaphore) Acquire(ctx context.Context, permits int) (*Share, error) {
	claim, err := s.claim(permits)
	if err != nil {
		return nil, err
	}
	return share(s.lock.acquire(ctx, claim))
}

// TryAcquire acquires so many permits if they are free and nobody waits. Otherwise it fails with [ErrLockHeld].
func (s *Semaphore) TryAcquire(ctx context.Context, permits int) (*Share, error) {
	claim, err := s.claim(permits)
	if err != nil {
		return nil, err
	}
	return share(s.lock.tryAcquire(ctx, claim))
}

// claim checks the numbers here, because the sidecar would read 0 as all.
func (s *Semaphore) claim(permits int) (lockClaim, error) {
	if s.of < 1 || s.of > permitsMax {
		return lockClaim{}, invalidArgument("of: is %d; choose 1 to %d", s.of, permitsMax)
	}
	if permits < 1 || permits > s.of {
		return lockClaim{}, invalidArgument("permits: is %d; choose 1 to %d", permits, s.of)
	}
	return lockClaim{permits: uint32(permits), of: uint32(s.of)}, nil
}

// readLock is one permit of all.
var readLock = lockClaim{permits: 1}

// ReadWriteLock is a handle to a lock that has any number of readers, or one writer. Requests are granted in order, so
// readers do not starve a writer. A reader that asks for the write lock waits for itself: release the share first.
type ReadWriteLock struct{ lock *Lock }

// ReadWriteLock returns a handle to the named lock as a lock for readers and writers.
func (c *Client) ReadWriteLock(name string) *ReadWriteLock { return &ReadWriteLock{c.Lock(name)} }

// InPartitionGroup returns a handle to the lock of the same name in another partition group.
func (l *ReadWriteLock) InPartitionGroup(name string) *ReadWriteLock {
	return &ReadWriteLock{l.lock.InPartitionGroup(name)}
}

// Name returns the lock's name.
func (l *ReadWriteLock) Name() string { return l.lock.name }

// Get reads the lock's writer, and its numbers of readers and waiters.
func (l *ReadWriteLock) Get(ctx context.Context) (LockInfo, error) { return l.lock.Get(ctx) }

// Read waits for a read lock until the context ends, like [Lock.Acquire].
func (l *ReadWriteLock) Read(ctx context.Context) (*Share, error) {
	return share(l.lock.acquire(ctx, readLock))
}

// TryRead acquires a read lock if no writer holds the lock and nobody waits. Otherwise it fails with [ErrLockHeld].
func (l *ReadWriteLock) TryRead(ctx context.Context) (*Share, error) {
	return share(l.lock.tryAcquire(ctx, readLock))
}

// Write waits for the whole lock until the context ends. It is [Lock.Acquire].
func (l *ReadWriteLock) Write(ctx context.Context) (*LockGuard, error) { return l.lock.Acquire(ctx) }

// TryWrite acquires the whole lock if it is free. It is [Lock.TryAcquire].
func (l *ReadWriteLock) TryWrite(ctx context.Context) (*LockGuard, error) {
	return l.lock.TryAcquire(ctx)
}
