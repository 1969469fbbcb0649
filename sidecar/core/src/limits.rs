//! Every bound of the system, with its reason.

/// Bytes of a name (group, partition group, member): fits a URL, a label and a log line.
pub const NAME_BYTES_MAX: usize = 253;
/// Bytes of one request over gRPC or HTTP: an order of magnitude above what coordination needs.
pub const REQUEST_BYTES_MAX: usize = 1024 * 1024;
/// Bytes of one member's metadata, keys and values together: it is in every snapshot and every listing.
pub const METADATA_BYTES_MAX: usize = 16 * 1024;
/// Members of one group: a listing stays below a few megabytes.
pub const GROUP_MEMBERS_MAX: u32 = 10_000;
/// Groups of one partition.
pub const GROUPS_MAX: usize = 100_000;
/// Bytes of a key of a map: fits a URL, and a page of them fits a message.
pub const KEY_BYTES_MAX: usize = 1_024;
/// Bytes of a value of a map: no request can bring more.
pub const VALUE_BYTES_MAX: usize = REQUEST_BYTES_MAX;
/// Maps of one partition.
pub const MAPS_MAX: usize = 100_000;
/// Groups and locks that guard one map.
pub const FENCES_OF_MAP_MAX: usize = 16;
/// And all maps of one partition together.
pub const FENCES_MAX: usize = 100_000;
/// Entries of all maps of one partition: their keys and what holds them stay below a few hundred megabytes.
pub const ENTRIES_MAX: usize = 1_000_000;
/// Bytes of keys and values of all maps of one partition: with everything else, a snapshot stays below a gigabyte.
pub const ENTRIES_BYTES_MAX: usize = 768 * 1024 * 1024;
/// Entries of one page of a listing.
pub const PAGE_ENTRIES_MAX: u32 = 1_000;
/// Entries of one page that states no limit.
pub const PAGE_ENTRIES_DEFAULT: u32 = 100;
/// Bytes of keys and values after which a page ends, whatever its limit. It has one entry at least.
pub const PAGE_BYTES_MAX: usize = 1024 * 1024;
/// Locks of one partition that somebody holds; free ones take no memory.
pub const LOCKS_MAX: usize = 100_000;
/// Who waits for one lock: a view of the queue stays small.
pub const LOCK_WAITERS_MAX: usize = 1_000;
/// The longest wait for a lock over a stream of operations, in milliseconds: a place that nobody wants any more does not
/// stay for ever. A single call waits no longer than its deadline.
pub const LOCK_WAIT_MS_MAX: u64 = 366 * 24 * 3_600_000;
/// Task queues of one partition. Past that one that is not used makes room.
pub const QUEUES_MAX: usize = 1_000;
/// Tasks of all queues of one partition, dead letters among them.
pub const TASKS_MAX: usize = 1_000_000;
/// Bytes of their values.
pub const TASKS_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Consumers of one task queue.
pub const CONSUMERS_MAX: usize = 1_000;
/// Tasks that one consumer holds at once: what it may be given at one moment does not make a watcher miss something.
pub const CREDIT_MAX: u32 = 256;
/// Bytes of the tasks that one consumer holds, passed by the last of them, for the same reason.
pub const HELD_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Tasks of one queue that one command gives out: no watcher misses one because there were so many.
pub const GIVEN_AT_ONCE: usize = 512;
/// Tasks whose time has come and that one command sees to, beside those that it gives out.
pub const TIMED_AT_ONCE: usize = 256;
/// Dead letters that one command takes up or removes: others wait for it.
pub const DEAD_AT_ONCE: usize = 10_000;
/// How often a task may be given to a consumer at most.
pub const ATTEMPTS_MAX: u32 = 1_000;
/// How often it is, unless its producer says otherwise.
pub const ATTEMPTS_DEFAULT: u32 = 5;
/// Waiting tasks that one command cancels: other commands wait for it.
pub const CANCELLED_AT_ONCE: usize = DEAD_AT_ONCE;
/// The pause after the first requeue without a delay. It doubles, so the default attempts span 3.75 s.
pub const BACKOFF_MS_FIRST: u64 = 250;
/// The longest such pause: a task runs this soon after an outage ends.
pub const BACKOFF_MS_MAX: u64 = 60_000;
/// Doubtful attempts in a row after which a task is still delivered at once. The next one parks it.
pub const DOUBTFUL_ATTEMPTS_MAX: u8 = 2;
/// How long a parked task waits for a consumer to start: the first pause of a container that Kubernetes restarts again.
pub const PARKED_MS: u64 = 10_000;
/// How often a task is parked in a row before all its doubtful attempts count. It may crash consumers that are never idle.
pub const PARKINGS_MAX: u8 = 20;
/// Crashes of its consumers after which a task is delivered alone. A single crash costs no parallelism.
pub const CRASHES_UNTIL_SUSPECT: u8 = 2;
/// How long it stays alone. Short, because consumers that collect batches or run long tasks in parallel wait meanwhile.
pub const ISOLATION_MS: u64 = 1_500;
/// The same on its last attempt, when a crash that another task causes would make it a dead letter.
pub const ISOLATION_LAST_MS: u64 = 30_000;
/// Hold times that a task waits behind an overdue one before it moves to a responsive consumer. Its own may just be slow.
pub const STRANDED_HOLDS_UNTIL_MOVED: u8 = 3;
/// The same before a stalled consumer gets it again, which may have dropped it.
pub const STRANDED_HOLDS_UNTIL_REPEATED: u8 = 6;
/// Bytes of a reply that counts as small: a status or an id, which many producers never read.
pub const SMALL_REPLY_BYTES_MAX: usize = 256;
/// Memory of the unread small results of one partition: 131,072 results without a reply. Producers that never read keep this
/// full, so three partitions of it must leave room in the default memory budget.
pub const UNREAD_SMALL_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Memory of the protected results (unread, and requested or large) of one partition above which submissions are refused.
pub const PROTECTED_SUBMIT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The same above which large replies are refused. The difference is room for tasks that are already accepted.
pub const PROTECTED_BYTES_MAX: usize = 256 * 1024 * 1024;
/// The age at which a protected result may make room, so that a producer that is gone does not block its queue for ever.
pub const UNREAD_KEPT_MS: u64 = 3_600_000;
/// The age at which it is dropped in any case, so that it does not fill the memory budget for ever.
pub const UNREAD_EXPIRES_MS: u64 = 24 * 3_600_000;
/// Results that a queue keeps after they were read, for producers that ask again.
pub const SETTLED_KEPT: usize = 10_000;
/// Bytes of them in one partition. Nobody can delete them, so they must leave room in the default memory budget.
pub const READ_RESULTS_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Bytes of them in one queue at machine version 1; the last one is kept whatever it has.
pub const SETTLED_BYTES_MAX: usize = 1024 * 1024;
/// Bytes of those of all queues of one partition at machine version 1.
pub const SETTLED_OF_PARTITION_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Keys of tasks that a queue remembers.
pub const KEYS_KEPT: usize = 10_000;
/// Bytes of them.
pub const KEYS_BYTES_MAX: usize = 1024 * 1024;
/// Bytes of those of all queues of one partition; each queue may pass it by one key.
pub const KEYS_OF_PARTITION_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The longest time of a task, in milliseconds: 366 days.
pub const TASK_TIME_MS_MAX: u64 = 366 * 24 * 60 * 60 * 1_000;
/// So much of a partition's time is lost at most when all its members start again, beside the time that they are gone.
pub const TIME_LOST_MS_MAX: u64 = 60_000;
/// The shortest time for which a consumer holds a task, in milliseconds: below, most of it would pass on the way.
pub const HOLD_MS_MIN: u64 = 1_000;
/// Sessions of one partition, past which no further member gets one; a member that has one may have more, of earlier runs.
pub const SESSIONS_MAX: usize = 100_000;
/// Sessions of one member in a partition: those of earlier runs, which did not end them, stay until they expire.
pub const SESSIONS_PER_MEMBER_MAX: usize = 16;
/// Primitives of one cluster: the directory is held by every member.
pub const PRIMITIVES_MAX: usize = 100_000;
/// Partition groups of one cluster.
pub const PARTITION_GROUPS_MAX: usize = 64;
/// Partitions of one partition group: each costs CPU on every replica.
pub const PARTITIONS_MAX: u32 = 128;
/// Ways beside its own in which primitives of a partition group are replicated; each has as many partitions as the group.
pub const SETS_MAX: usize = 7;
/// Members of one cluster.
pub const CLUSTER_MEMBERS_MAX: usize = 1_000;
/// Lost data directories that are remembered of each member: none of them is taken for an empty one again.
pub const LOST_DIRECTORIES_MAX: usize = 64;
/// Results kept per client (D11).
pub const RESULTS_PER_CLIENT_MAX: usize = 128;
/// Clients that a partition remembers (D11): their results, or at least how far they had come.
pub const CLIENTS_MAX: usize = 10_000;
/// How long the results of a client are kept after its newest request was issued, in milliseconds, by the clocks of the client
/// and of the leader (D11).
pub const RESULT_AGE_MS_MAX: u64 = 600_000;
/// How far a client's clock may run ahead of the partition's logical time, in milliseconds.
pub const CLIENT_CLOCK_AHEAD_MS_MAX: u64 = 300_000;
/// The shortest session time-out.
pub const SESSION_TTL_MS_MIN: u64 = 1_000;
/// The default session time-out.
pub const SESSION_TTL_MS_DEFAULT: u64 = 5_000;
/// The longest session time-out.
pub const SESSION_TTL_MS_MAX: u64 = 3_600_000;
/// The longest release time-out.
pub const RELEASE_TIMEOUT_MS_MAX: u64 = 3_600_000;
/// Events that a partition keeps for watches that resume.
pub const EVENTS_KEPT: usize = 4_096;
/// Bytes of the events that a partition keeps: values of maps may be large.
pub const EVENTS_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Events that may wait for one slow watcher before it is told to resync.
pub const WATCHER_QUEUE_MAX: usize = 1_024;
/// Bytes of the events that may wait for one slow watcher before it is told to resync.
pub const WATCHER_QUEUE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Watches of one sidecar.
pub const WATCHES_MAX: usize = 10_000;
/// A request's deadline when it states none.
pub const DEADLINE_MS_DEFAULT: u64 = 5_000;
/// The longest deadline.
pub const DEADLINE_MS_MAX: u64 = 60_000;

const _: () = assert!(KEY_BYTES_MAX < PAGE_BYTES_MAX);
const _: () = assert!((CREDIT_MAX as usize) < WATCHER_QUEUE_MAX);
const _: () = assert!(GIVEN_AT_ONCE + TIMED_AT_ONCE < WATCHER_QUEUE_MAX);
const _: () = assert!(HELD_BYTES_MAX + VALUE_BYTES_MAX < WATCHER_QUEUE_BYTES_MAX);
const _: () = assert!(METADATA_BYTES_MAX < REQUEST_BYTES_MAX);
const _: () = assert!(SESSION_TTL_MS_MIN <= SESSION_TTL_MS_DEFAULT && SESSION_TTL_MS_DEFAULT <= SESSION_TTL_MS_MAX);
