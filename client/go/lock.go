package coterie

import (
	"context"

	"coterie.dev/client/go/internal/wire"
)

// Lock is a handle to a fair lock. The lock has one holder at a time, is granted in request order, and gives each
// holder a higher fencing [Token]. The handle does not hold the lock.
type Lock struct {
	client               *Client
	name, partitionGroup string
}

// InPartitionGroup returns a handle to the lock of the same name in another partition group.
func (l *Lock) InPartitionGroup(name string) *Lock {
	return &Lock{client: l.client, name: l.name, partitionGroup: name}
}

// Name returns the lock's name.
func (l *Lock) Name() string { return l.name }

// Create creates the lock if it does not exist, and returns its replication settings. You need it only to override the
// settings of the partition group. It fails with [ErrExistsDifferently] if the lock exists with other settings.
func (l *Lock) Create(ctx context.Context, as Replication) (Replication, error) {
	request := &wire.CreateLockRequest{Lock: l.name, PartitionGroup: l.partitionGroup, Replication: as.wire()}
	created, err := l.client.locks.Create(ctx, request)
	return replication(created.GetReplication()), err
}

// Acquire waits for the lock until the context ends. Waiters are served in request order. Beyond the 1,000 that a lock
// queues, they wait in this process for a place.
//
// When the context ends, Acquire withdraws the request, releases the lock if it was granted in the meantime, and fails
// with [ErrLockHeld]. After a broken connection, the request is repeated and goes to the end of the queue.
func (l *Lock) Acquire(ctx context.Context) (*LockGuard, error) {
	return lockGuard(l.acquire(ctx, wholeLock))
}

// TryAcquire acquires the lock if it is free. Otherwise it fails with [ErrLockHeld].
func (l *Lock) TryAcquire(ctx context.Context) (*LockGuard, error) {
	return lockGuard(l.tryAcquire(ctx, wholeLock))
}

// LockInfo is the state of a lock.
type LockInfo struct {
	// Token is the holder's fencing token, or 0 if the lock is free or held in shares.
	Token Token
	// Sidecar is the name of the holder's sidecar, or empty if the lock is free.
	Sidecar string
	// Waiting is the number of waiters.
	Waiting int
	// Shares is the number of shares that are held.
	Shares int
	// Permits is the permits of those shares, in total.
	Permits uint64
}

// Get reads the lock's holder and its number of waiters.
func (l *Lock) Get(ctx context.Context) (LockInfo, error) {
	found, err := l.client.locks.Get(ctx, &wire.GetLockRequest{Lock: l.name, PartitionGroup: l.partitionGroup})
	return lockInfo(found), err
}

func lockInfo(found *wire.Lock) LockInfo {
	return LockInfo{
		Token: Token(found.GetToken()), Sidecar: found.GetSidecar(), Waiting: int(found.GetWaiting()),
		Shares: int(found.GetShares()), Permits: found.GetPermits(),
	}
}

// LockGuard is a held lock. Its lease is renewed in the background until [LockGuard.Release]. The lock is lost when the
// connection to the sidecar breaks, so it is free at once if this process dies. If this process is paused, the lease
// expires after 5 s.
type LockGuard struct{ *lockLease }

func lockGuard(lease *lockLease, err error) (*LockGuard, error) {
	if err != nil {
		return nil, err
	}
	return &LockGuard{lease}, nil
}

// Token returns the fencing token. Pass it to the resource that the lock protects.
func (g *LockGuard) Token() Token { return g.token }

// Fence returns the fence of this holder for [Map.Fenced].
func (g *LockGuard) Fence() Fence {
	return Fence{Lock: g.lock.name, PartitionGroup: g.lock.partitionGroup, Token: uint64(g.token)}
}
