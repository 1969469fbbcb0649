//! The sidecar's internal bounds, with their reasons. Those that applications meet are in [`coterie_core::limits`].

/// Bytes of one message between peers. A full Raft append of entries of the largest request size fits.
pub const PEER_MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Frames queued for one peer. The appends of some hundred partitions and all application requests fit.
pub const LINK_QUEUE_MAX: usize = 16 * 1024;
/// Bytes queued for one peer.
pub const LINK_QUEUE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Bytes of answers that are queued for one peer. Its other calls pause meanwhile.
pub const LINK_ANSWERS_BYTES_MAX: usize = 1024 * 1024;
/// How long a link answers calls before other tasks run.
pub const LINK_TURN: std::time::Duration = std::time::Duration::from_millis(1);
/// One connection's part of the budget for answers to other sidecars. So a slow pod holds up only itself.
pub const CALLER_ANSWERS_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Frames in one message on a link.
pub const LINK_BATCH_MAX: usize = 256;
/// Bytes after which a message on a link takes no more frames. It bounds the wait of the frames behind it.
pub const LINK_BATCH_BYTES_MAX: usize = 256 * 1024;
/// Calls in flight on the server side of one link. The server reads more once these finish.
pub const LINK_CALLS_MAX: usize = 4 * 1024;
/// Messages of one append stream queued for its partition. Replication never has more in flight.
pub const APPEND_STREAM_QUEUE_MAX: usize = 128;
/// Snapshot messages queued for their connection. The sender bounds how far it reads ahead.
pub const SNAPSHOT_QUEUE_MAX: usize = 1;
/// How long a peer may be silent while a stream to it is opened, besides its round trips. A client sidecar adds its fleet's
/// period.
pub const PEER_CONNECT_MS_MAX: u64 = 1_000;
/// How long a dial, a ping or an internal command may take. No failover waits for this: the silence of a peer and the loss of
/// a quorum are noticed much sooner.
pub const STALL_MS: u64 = 10_000;
/// The longest round trip that extends a timer. A longer one shows an outage rather than a slow link.
pub const ROUND_TRIP_MS_MAX: u64 = 2_000;
/// The interval and the timeout of HTTP/2 pings. A peer that misses one is dialled again, as its address may have
/// changed.
pub const PEER_KEEP_ALIVE_MS: u64 = 2_000;
/// The interval and the timeout of a member's HTTP/2 pings on the connections that it accepts. They are all that an
/// unused connection of a client sidecar carries.
pub const ACCEPTED_KEEP_ALIVE_MS: u64 = 10_000;
/// The most by which a long session timeout multiplies the timers of a client sidecar's routes.
pub const ROUTE_TIMERS_FACTOR_MAX: u64 = 6;
/// Searches for another route after which a client sidecar closes a silent route.
pub const RELAY_SEARCHES_MAX: usize = 3;
/// What each client sidecar adds to the period in which all of them retry once: twice a member's CPU time for a reconnect.
pub const SPREAD_MS_PER_CLIENT: u64 = 2;
/// The longest such period. It is also at most a quarter of the session timeout, so several keep-alives fit into that.
pub const SPREAD_MS_MAX: u64 = 8_000;
/// How long a large fleet leaves the members alone after the loss of one: about an election with any timing profile.
pub const ELECTION_QUIET_MS_MAX: u64 = 1_000;
/// The client sidecars from which on a member's readiness waits for them. Fewer connect within a tenth of a second.
pub const FLEET_CLIENTS_MIN: usize = 100;
/// The periods for which members count as busy with the fleet. Each client recovers from a failover in a few slots.
pub const BUSY_PERIODS: u32 = 8;
/// The periods that a client sidecar waits longer for a busy member.
pub const PATIENCE_PERIODS: u32 = 2;
/// How many periods a client sidecar without receivers may take to reconnect to a member that is back. Nothing waits
/// for that connection, and its handshake costs several times as much as a call.
pub const IDLE_RECONNECT_PERIODS: u32 = 4;
/// Subscribers that are sent a changed topology at once.
pub const TOPOLOGIES_AT_ONCE: usize = 50;
/// The pause after each such batch.
pub const TOPOLOGY_PAUSE_MS: u64 = 50;
/// How long a status waits for what only other sidecars know.
pub const STATUS_CALL_MS_MAX: u64 = 300;
/// How often a member asks for the usage of the partitions that share a quota with its own, and trims those that it leads.
pub const QUOTA_INTERVAL_MS: u64 = 1_000;
/// Absent client sidecars that are unregistered at once.
pub const UNREGISTER_BATCH_MAX: usize = 256;
/// A route that has been silent for this long is pinged. It is longer than the interval between hellos.
pub const ROUTE_IDLE_MS: u64 = HELLO_INTERVAL_MS + 100;
/// How long that ping may go unanswered before other routes are tried. With the idle time, it stays far below the
/// interval of keep-alives, a third of the default session timeout.
pub const ROUTE_PING_MS: u64 = 200;
/// Members asked to relay at once. A peer that is down costs this many pings in each search.
pub const RELAYS_ASKED_MAX: usize = 4;
/// Consecutive direct pings that a relayed peer must answer before its route becomes direct again.
pub const DIRECT_PINGS: usize = 3;
/// Tunnels that one member relays. Each takes two sockets and their buffers.
pub const TUNNELS_MAX: usize = 1_024;
/// Bytes that a tunnel reads at once: about two TLS records.
pub const TUNNEL_CHUNK_BYTES: usize = 32 * 1024;
/// A tunnel that moves nothing for this long closes. The connection inside has missed its HTTP/2 pings by then.
pub const TUNNEL_STALL_MS: u64 = 5 * PEER_KEEP_ALIVE_MS;
/// A sender's newest route may be forgotten once this many others have sent after it. That covers a fleet of 10,000
/// client sidecars, and fills a hash table of half a MiB.
pub const SENDERS_KEPT: usize = 14_000;
/// A sender's newest route may also be forgotten after this much silence. Its replaced connections answer no ping, so they
/// close far sooner.
pub const SENDER_KEPT_MS: u64 = 30 * ACCEPTED_KEEP_ALIVE_MS;
/// How long a sidecar waits for its first certificate before it exits with the reason. Kubernetes would restart it
/// after 120 s.
pub const CERTIFICATE_WAIT_MS: u64 = 90_000;
/// How long a new pod waits for the operator to identify its volume, before it assumes that of its predecessor.
pub const VOLUME_WAIT_MS: u64 = 5_000;
/// How often a member may start between the copy of its volume and that of a peer's. When the copies continue, its start
/// counter jumps by twice as much, which tells the two apart.
pub const STARTS_BETWEEN_COPIES_MAX: u64 = 128;
/// How long the operator may take to answer a certificate request.
pub const CERTIFICATE_REQUEST_MS_MAX: u64 = 30_000;
/// The first backoff between certificate requests.
pub const CERTIFICATE_RETRY_MS_MIN: u64 = 1_000;
/// The first window within which a sidecar asks for new certificates when it does not trust a member's.
pub const CERTIFICATE_SPREAD_MS_MIN: u64 = 4_000;
/// The longest backoff between certificate requests.
pub const CERTIFICATE_RETRY_MS_MAX: u64 = 30_000;
/// Concurrent TLS handshakes. Further connections wait in the kernel's backlog.
pub const HANDSHAKES_MAX: usize = 1_024;
/// How long an accepted connection may take for its handshake, which includes the wait for its turns.
pub const HANDSHAKE_MS_MAX: u64 = 5_000;
/// The interval between hellos, and so the precision of reachability.
pub const HELLO_INTERVAL_MS: u64 = 500;
/// How long an in-memory management group may lack a leader before it is formed without the missing members.
pub const MEMORY_MANAGEMENT_WAIT_MS: u64 = 3_000;
/// How long the peers' reports must agree before a member takes over an in-memory management group or drops its state:
/// two hellos of each peer.
pub const MEMORY_MANAGEMENT_SETTLE_MS: u64 = 1_000;
/// A member that has been silent for this long counts as unreachable.
pub const REACHABLE_MS: u64 = 2_500;
/// How long an answered hello counts towards the majority of an in-memory management group, from when it was sent. Its
/// receiver stays with its leader for [`REACHABLE_MS`]; the difference allows for clocks with different rates.
pub const MAJORITY_LEASE_MS: u64 = REACHABLE_MS - 100;
/// How often a member checks whether others lead too few partitions. It is long because each leadership transfer pauses
/// writes briefly.
pub const LEADER_BALANCE_INTERVAL_MS: u64 = 300_000;
/// The pause between two leadership transfers of one rebalancing.
pub const LEADER_TRANSFER_PAUSE_MS: u64 = 5_000;
/// A member that leads this many more partitions than another transfers idle ones at once. A smaller surplus costs too
/// little CPU to matter.
pub const IDLE_LEADER_SURPLUS_MIN: usize = 8;
/// How long one partition may be moving before others move too. Sending a large one takes a while.
pub const MOVE_MS_MAX: u64 = 60_000;
/// How long a change of a partition's voters may keep failing before its leader warns. By then other moves have stopped
/// waiting for it.
pub const RECONFIGURATION_STUCK_MS: u64 = MOVE_MS_MAX;
/// How often a member polls a peer for the registry, and runs its periodic duties.
pub const REGISTRY_POLL_MS: u64 = 500;
/// How often a member that applies commands creates the file `origin` anew. Each time costs two flushes.
pub const ORIGIN_RENEWAL_MS: u64 = 1_000;
/// How long a member keeps a view that it has sent, after it has sent the next. A peer that has it polls again sooner.
pub const SENT_VIEW_MS: u64 = 10 * REGISTRY_POLL_MS;
/// The sent views that a member keeps. A peer whose view is not among them is sent the whole registry.
pub const SENT_VIEWS_MAX: usize = 32;
/// The first backoff before a request is retried on another member. It doubles up to [`BACKOFF_MS_MAX`].
pub const BACKOFF_MS_MIN: u64 = 10;
/// The longest backoff between retries.
pub const BACKOFF_MS_MAX: u64 = 100;
/// The longest backoff before a client sidecar reopens a reverse link or a subscription, before the wait for its slot.
pub const RECONNECT_BACKOFF_MS_MAX: u64 = 2_000;
/// How long a peer may be silent during a forwarded request, besides its round trips, so that a dead one does not use up the
/// whole deadline. It is also how long the sidecar's periodic work looks for a leader.
pub const ATTEMPT_MS_MAX: u64 = 1_000;
/// How long requests avoid a partition's previous leader. Every member has polled the registry again by then.
pub const DEPOSED_MS: u64 = REGISTRY_POLL_MS;
/// How often a partition's leader checks for expired sessions and releases.
pub const EXPIRY_TICK_MS: u64 = 50;
/// Task queues of one partition whose timers one such check advances.
pub const QUEUES_AT_ONCE: usize = 64;
/// Schedules of one partition that one such check advances.
pub const SCHEDULES_AT_ONCE: usize = 128;
/// Sessions that one command may expire.
pub const EXPIRE_BATCH_MAX: usize = 1_000;
/// How often a watched replica is checked for staleness.
pub const STALENESS_TICK_MS: u64 = 250;
/// A replica counts as stale when it has not heard from a leader for this long.
pub const STALE_MS: u64 = 1_500;
/// A watch leaves a remote replica that has been stale for this long. Other replicas may still reach the leader.
pub const STALE_REPLICA_SWITCH_MS: u64 = 5_000;
/// How long new watches avoid a replica that has failed one. Trying every replica of a partition takes less.
pub const FAILED_REPLICA_MS: u64 = 10_000;
/// How long a watch may look for another replica before its watcher is told that its view may be stale.
pub const WATCH_RECONNECT_MS: u64 = 500;
/// The longest backoff before a watch tries another replica, before the wait for its slot.
pub const WATCH_BACKOFF_MS_MAX: u64 = 1_000;
/// How often a member checks that it may still rely on its rules, for the watches that it serves.
pub const RULES_CHECK_MS: u64 = 5_000;
/// The period in which the audit lines are bounded.
pub const AUDIT_WINDOW_MS: u64 = 10_000;
/// The lines of one namespace in that period: so many denials, and so many destructive calls.
pub const AUDIT_LINES_MAX: usize = 50;
/// The budgets of audit lines: two for each partition group. Further namespaces share one.
pub const AUDIT_BUDGETS_MAX: usize = 128;
/// The length of a field in an audit line. A denied call has not been validated.
pub const AUDIT_FIELD_BYTES_MAX: usize = 1_024;
/// Bytes of the watched entries that a sidecar without a replica keeps for later watchers, within the size of its budget for
/// views. Beyond that, each downloads its own snapshot.
pub const WATCHED_ENTRIES_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Bytes of the entries in one chunk of a view between sidecars. Only a chunk of one may exceed it.
pub const VIEW_CHUNK_BYTES_MAX: usize = 256 * 1024;
/// What a view that has waited for its turn reserves. For a view in parts, that is its stream's window and the parts on
/// their way.
pub const PACED_VIEW_BYTES: usize = 2 * 1024 * 1024;
/// One connection's part of a member's budget for views.
pub const CALLER_VIEWS_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How long a view in parts waits for its watcher to read the next part. The replica keeps the view's entries meanwhile.
pub const PACED_VIEW_IDLE_MS_MAX: u64 = 30_000;
/// Watches of maps that a sidecar opens at once at other members. Those of groups, locks and queues have as many turns of
/// their own.
pub const WATCH_OPENS_MAX: usize = 64;
/// How long a watch or an answer may go unread while others wait for its memory.
pub const STALLED_READER_MS: u64 = 2_000;
/// A task or a message is delivered while the budget for deliveries has this many times its size free. So large ones that
/// are left unread never hold up smaller ones.
pub const DELIVERY_ROOM_FACTOR: usize = 8;
/// The same for a consumer that is at work.
pub const PREFETCH_ROOM_FACTOR: usize = 12;
/// How often a delivery looks for that room.
pub const DELIVERY_RETRY: std::time::Duration = std::time::Duration::from_millis(20);
/// The memory that an application's connection counts, with its buffers in the kernel.
pub const CONNECTION_BYTES: usize = 48 * 1024;
/// What an HTTP/1 connection buffers in each direction, which is also the limit of a request's headers.
pub const HTTP_1_BUFFER_BYTES: usize = 16 * 1024;
/// The memory that a stream of operations counts, which is mostly its window.
pub const OPERATIONS_STREAM_BYTES: usize = 256 * 1024;
/// The memory that a watch, a wait or another open call of an application counts.
pub const OPEN_CALL_BYTES: usize = 8 * 1024;
/// The memory that a member counts for a watch of another sidecar.
pub const SERVED_WATCH_BYTES: usize = 4 * 1024;
/// The eighths of the memory for what is open that watches and waits may fill.
pub const OPEN_EIGHTHS_OF_WATCHES: usize = 6;
/// The same for streams that hold claims, and for acquires. The rest is for connections, which renewals may need.
pub const OPEN_EIGHTHS_OF_CLAIMS: usize = 7;
/// The eighths of the budget for requests that unary ones may fill. A stream cannot pass a batch that waits for room.
pub const REQUEST_EIGHTHS_OF_UNARY: usize = 6;
/// The watches of maps that a member serves to each sidecar however short of memory it is.
pub const ASSURED_WATCHES: usize = 64;
/// How long a drain may take.
pub const DRAIN_MS_MAX: u64 = 20_000;
/// Application requests in flight. A stream stops counting once it has started.
pub const REQUESTS_MAX: usize = 1_024;
/// Further requests that keep or end a claim, such as releases. Renewals of leases have as many of their own.
pub const UPKEEP_REQUESTS_MAX: usize = 1_024;
/// Releases of shards that wait for their commit. Further ones return at once and are completed in the background, so that
/// an owner of thousands of shards has requests left for its last writes.
pub const WAITING_SHARD_RELEASES_MAX: usize = 256;
/// Acquires that may wait for their lock. They count neither as requests nor as operations.
pub const WAITING_ACQUIRES_MAX: usize = 8_192;
/// Calls that wait for permits, a latch or a barrier. They have their own limit too.
pub const WAITS_MAX: usize = 10_000;
/// Those of them whose command is in flight to one partition. The others take turns.
pub const WAITERS_ENTERING_MAX: usize = 1_024;
/// Held locks that a sidecar without a replica watches. Each takes a member's memory, so further ones are checked at
/// each renewal.
pub const HOLDER_WATCHES_MAX: usize = 256;
/// How long a renewal waits for that check.
pub const HOLDER_CHECK_MS_MAX: u64 = 250;
/// Operations in flight on one stream; beyond that the sidecar stops reading it. A partition commits this many in a few
/// flushes.
pub const STREAM_WINDOW: usize = 1_024;
/// Bytes of the values of one stream's operations in flight.
pub const STREAM_WINDOW_BYTES: usize = 4 * 1024 * 1024;
/// The fraction of the budget for answers that one stream's reads and results may take.
pub const STREAM_ANSWERS_DIVISOR: usize = 4;
/// Operations of one stream that go to their partition as one batch, with one message, one wait and one response.
pub const PARTITION_BATCH_MAX: usize = 256;
/// Bytes of the values in such a batch. Only a batch of one may exceed it.
pub const PARTITION_BATCH_BYTES_MAX: usize = 256 * 1024;
/// Events that a stream takes from one watch at once. It takes none after a large one.
pub const EVENTS_AT_ONCE: usize = 16;
/// Operations in flight on all streams.
pub const OPERATIONS_MAX: usize = 8_192;
/// Bytes of one message of operations or of results.
pub const BATCH_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Bytes at which a message of results is sent, so that it stays below [`BATCH_BYTES_MAX`].
pub const RESULTS_BYTES: usize = 1024 * 1024;
/// Bytes of one result.
pub const RESULT_BYTES_MAX: usize = BATCH_BYTES_MAX - RESULTS_BYTES - 64 * 1024;
/// Sessions in one keep-alive.
pub const KEEP_ALIVES_MAX: usize = 256;
/// Pending releases that the response to a keep-alive lists for each session. Further ones follow when these are done.
pub const RELEASES_MAX: usize = 64;
/// Groups whose shards a partition's leader rebalances in one tick. Each command may move thousands of shards.
pub const REBALANCES_AT_ONCE: usize = 16;
/// How long a stream holds results to send them together, while more operations are in flight.
pub const COALESCE_DELAY_MAX: std::time::Duration = std::time::Duration::from_millis(1);
/// Locations of maps and locks that a stream caches. Applications use few of them often.
pub const STREAM_LOCATIONS_MAX: usize = 16;
/// Records of primitives that a client sidecar caches, in a few megabytes. It looks others up again.
pub const CACHED_RECORDS_MAX: usize = 32_768;
/// Application connections, and calls on one HTTP/2 connection. Every call that a sidecar admits can have its own, so
/// those that wait leave room for the others.
pub const CONNECTIONS_MAX: usize = 32_000;
/// File descriptors that applications' connections leave free, or a quarter of the limit if that is less. Peers' connections
/// leave half as many, and those of probes a quarter.
pub const SPARE_DESCRIPTORS_MAX: u64 = 2_048;
/// How long connections may take to close when the process stops.
pub const CONNECTION_END_MS_MAX: u64 = 1_000;
/// How long a start waits for the lock on its data directory: the time that a killed process needs to exit.
pub const LOCK_WAIT_MS: u64 = 2_000;
/// The most that one late tick of the session tracker counts against deadlines. A stalled tracker could not receive
/// keep-alives.
pub const LATE_TICK_MS: u64 = 200;
/// Client IDs under which a sidecar generates request IDs. A partition keeps a bounded number of results per client,
/// and each of these IDs has fewer requests in flight than that.
pub const CLIENT_IDS: usize = 128;
/// How far the wall clock may step back while request IDs continue from the newest. It is far less than an ID may be
/// ahead of a partition's time.
pub const CLOCK_BACK_MS_MAX: u64 = 10_000;
/// Consecutive request IDs under one client ID.
pub const REQUESTS_PER_CLIENT_ID: usize = 32;

const _: () = assert!(
    ((REQUESTS_MAX + UPKEEP_REQUESTS_MAX + WAITERS_ENTERING_MAX + OPERATIONS_MAX)
        / (CLIENT_IDS * REQUESTS_PER_CLIENT_ID)
        + 1)
        * REQUESTS_PER_CLIENT_ID
        < coterie_core::limits::RESULTS_PER_CLIENT_MAX
);
const _: () = assert!(
    coterie_core::limits::WATCHES_MAX + WAITING_ACQUIRES_MAX + WAITS_MAX + REQUESTS_MAX + UPKEEP_REQUESTS_MAX
        < CONNECTIONS_MAX
);
const _: () = assert!(2 * coterie_core::limits::VALUE_BYTES_MAX < RESULT_BYTES_MAX);

/// How long, at least, a task queue stays watched after its last local consumer or producer has gone.
pub const FEED_LINGER_MS: u64 = 10_000;
/// Task outcomes that a queue's feed remembers: more than can occur while a producer learns that its task was accepted.
pub const FEED_OUTCOMES_KEPT: usize = 4_096;
/// Bytes of those outcomes. The last one is kept whatever its size.
pub const FEED_OUTCOMES_BYTES_MAX: usize = 1024 * 1024;
/// How long a feed remembers an outcome. No producer takes longer to learn that its task was accepted.
pub const FEED_OUTCOME_AGE_MS_MAX: u64 = coterie_core::limits::DEADLINE_MS_MAX;
/// Deliveries to one consumer that a feed remembers: a few times its credit. Settled ones are forgotten first.
pub const DELIVERIES_KEPT: usize = 4 * coterie_core::limits::CREDIT_MAX as usize;
/// The drained consumer tags that a sidecar remembers. A consumer needs its tag only while it stops.
pub const DRAINED_TAGS_KEPT: usize = 1_024;
/// How long the start of a task stays unreported. A task that is settled sooner costs no write for its start.
pub const START_REPORT_DELAY_MS: u64 = 100;
/// The longest time for which heartbeats write nothing. A write is how a consumer learns that it has lost a task.
pub const HEARTBEAT_WRITE_MS_MAX: u64 = 1_500;
/// How long a heartbeat waits for its writes: a quarter of the shortest hold time.
pub const HEARTBEAT_WAIT_MS_MAX: u64 = 250;
/// The waiters of the rate limiters of one partition group, in the partitions that this member leads.
pub const PERMIT_WAITERS_MAX: usize = 65_536;
/// How long the end of a consumer waits for the ends of others. A dying application ends all its consumers at once, and
/// the tasks of one must not go to the next.
pub const CONSUMER_END_BATCH_MS: u64 = 1;
/// How long reads of task results are collected into one command. A busy queue logs 20 such commands a second.
pub const MARK_READ_BATCH_MS: u64 = 50;

/// Messages that local applications have in flight. It is below [`REQUESTS_MAX`] because replies are requests too.
pub const MESSAGES_SENT_MAX: usize = 512;
/// Bytes of those messages, within half the budget for requests. They never fill a link's queue.
pub const MESSAGES_SENT_BYTES_MAX: usize = LINK_QUEUE_BYTES_MAX / 4;
/// Messages that await replies of local applications. It is far below [`LINK_CALLS_MAX`], so other calls continue.
pub const MESSAGES_RECEIVED_MAX: usize = 2_048;
/// Destinations whose message relay is remembered. Beyond that all are forgotten.
pub const RELAYS_KEPT: usize = 1_000;
/// Messages that await the replies of one receiver.
pub const MESSAGES_QUEUED_MAX: usize = 512;
/// Bytes of all messages that no receiver has taken yet, within the size of the budget for requests.
pub const MESSAGES_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Groups that one member reports in its metrics. Applications choose the names, and each costs Prometheus four series.
pub const METRICS_GROUPS_MAX: usize = 500;

const _: () = assert!(2 * MESSAGES_SENT_MAX <= REQUESTS_MAX && 2 * MESSAGES_RECEIVED_MAX <= LINK_CALLS_MAX);

/// Partitions that a member exports at once. Each export keeps the state of its start in memory, where writes change it.
pub const EXPORTS_MAX: usize = 4;
/// The chunks of an export or import between the network and the thread that encodes or decodes them.
pub const BACKUP_CHUNKS_IN_FLIGHT: usize = 2;
/// An export or import ends after so long without progress. The caller's object store may be slow, or down for ten minutes.
pub const BACKUP_SILENCE_MS: u64 = 3_600_000;
/// Records of primitives in one command of a restore, which then has about half a megabyte at most.
pub const RESTORED_PRIMITIVES_PER_COMMAND: usize = 1_000;

/// The finished spans that wait for their export, about 2 MiB at most. Further ones are dropped.
pub const SPANS_QUEUED_MAX: usize = 8_192;
/// The spans of one export, as in OpenTelemetry's SDKs.
pub const SPAN_EXPORT_MAX: usize = 512;
/// The pause after an export that was not full, so that spans share the next one.
pub const SPAN_EXPORT_INTERVAL_MS: u64 = 100;
/// The timeout of an export, as in OpenTelemetry's SDKs.
pub const SPAN_EXPORT_MS_MAX: u64 = 10_000;
/// The pause after a failed export.
pub const SPAN_BACKOFF_MS: u64 = 1_000;
/// How long a stopping process exports its last spans to a collector that works.
pub const SPAN_FLUSH_MS_MAX: u64 = 200;
/// The least time between two warnings about dropped spans.
pub const SPAN_WARNING_INTERVAL_MS: u64 = 60_000;
