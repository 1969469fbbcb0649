// Package coterie is the Go SDK for Coterie: membership, leader election, task queues, messages, maps and locks,
// through the local sidecar.
//
//	client, err := coterie.FromEnv()
//	member, err := client.Group("workers").Join(ctx, coterie.JoinOptions{})
//	if term, leads := member.Guard(); leads {
//		fmt.Println("member", member.ID(), "leads in term", term)
//	}
//
// Start with these types:
//   - [Client]: connect to the sidecar
//   - [Group], [GroupInfo], [Event]: join, read and watch a group
//   - [Member]: act as leader
//   - [Group.OwnShards], [Shard], [Shards]: divide work among the members
//   - [Queue], [Submitted], [Task], [DeadLetter]: run tasks with retries, replies and dead letters
//   - [Worker], [Handle], [TypedQueue], [Schedule]: run handlers on typed tasks, and submit tasks at due times
//   - [Messages], [Message]: send messages to members
//   - [Map], [Entry], [MapEvent]: store, compare-and-set and watch keys
//   - [PutOptions], [Transaction]: let entries expire, and change several at once
//   - [Lock], [LockGuard], [Token]: take a fair lock with a fencing token
//   - [Semaphore], [ReadWriteLock], [Share]: take a share of a lock
//   - [Counter], [RateLimiter], [Latch], [Barrier]: count, limit and wait for each other
//   - [Error], [Code], [Retry], [RetryPolicy]: handle errors
//
// # Timeouts and retries
//
// A call ends with its context, or after 5 s if the context has no deadline. Iterators and calls that wait, such as
// [Lock.Acquire], [Latch.Wait] and [Submitted.End], last as long as the context allows. Until then, a write with an
// unknown outcome is retried with the same request ID, and the cluster applies it once. Watches resume automatically
// after a broken connection.
//
// # Goroutines and environment
//
// Concurrent calls of one [Client] share a stream and travel in batches, so use one client from many goroutines.
//
// The only long-lived goroutines belong to a [Client], a [Member], a [LockGuard], a [Share] or [Group.OnLeader], and
// end when you close, leave, release or stop. The package reads COTERIE_TOKEN and, in [FromEnv], COTERIE_SOCKET and
// COTERIE_ENDPOINT. It reads no other configuration. It measures leases with a clock that keeps running while the
// machine is suspended; see [Deadline].
package coterie
