//! Tries every cell of docs/reference/rights-and-quotas.md on a member's peer port.

use coterie_conformance::run;
use coterie_core::command::listing::{ListKind, ListQuery};
use coterie_core::command::{
    Absence, Command, Condition, DeadLetterSelection, EntryChange, Fence, FenceSource, GroupOp, LockOp, MapOp, Query,
    QueueOp, RegistryOp, Reply, ScheduleOp, ScheduleStep, Settlement, ShardOp, ShardSelection, Share, Transaction,
    encode,
};
use coterie_core::registry::{MemberKind, MemberRecord, PrimitiveAddress};
use coterie_core::rights::Action;
use coterie_core::tenancy::{Access, ClientIdentity};
use coterie_core::{ErrorCode, LockName, NodeId, QueueId, Revision, Token, version};
use coterie_proto::admin::admin_client::AdminClient;
use coterie_proto::admin::backups_client::BackupsClient;
use coterie_proto::peer::Failure;
use coterie_proto::peer::frame::Body;
use coterie_proto::{admin, peer};
use futures_util::stream;

use super::peer::{Claims, PeerCaller, RuledMember, SHOP, SYSTEM, failure_of, link_with, open_session, partition};

const PAGE: &str = include_str!("../../../../../docs/reference/rights-and-quotas.md");
const OTHER: &str = "another-sidecar";

fn map(op: MapOp) -> Command {
    Command::Map { name: "m".into(), op }
}

fn fenced(op: MapOp) -> Command {
    let source = FenceSource { partition_group: SHOP.into(), primitive: (&LockName::from("l")).into(), task: None };
    Command::FencedMap { name: "m".into(), fence: Fence { source, token: 1 }, op }
}

fn put(key: &str) -> Command {
    map(MapOp::Put { key: key.into(), value: "v".into(), condition: Condition::Always })
}

fn schedule(op: ScheduleOp) -> Command {
    Command::Schedule { queue: QueueId { group: "g".into(), queue: "q".into() }, name: "s".into(), op }
}

fn address(kind: &str) -> PrimitiveAddress {
    PrimitiveAddress { partition_group: SHOP.into(), kind: kind.to_owned(), name: "m".to_owned() }
}

fn record(name: &str) -> MemberRecord {
    MemberRecord {
        name: name.into(),
        kind: MemberKind::Ephemeral,
        address: String::new(),
        zone: String::new(),
        node: NodeId(0),
        start_counter: 0,
        run: 1,
        machine_version: version::MACHINE_VERSION,
        version: String::new(),
        lost_data_dirs: Vec::new(),
        is_retired: false,
        is_dedicated: false,
    }
}

fn registration(name: &str) -> Vec<Command> {
    [RegistryOp::RegisterMember(record(name)), RegistryOp::ForgetMember(name.into())].map(Command::Registry).into()
}

/// Returns the commands that add something to a session.
fn on_session(claims: &Claims) -> Vec<Command> {
    let (session, change) = (claims.session, EntryChange::Put { value: "v".into(), ttl_ms: 0, is_ephemeral: true });
    let transaction =
        Transaction { session: Some(session), ..Transaction::single("k".into(), Condition::Always, change) };
    let ephemeral = MapOp::Transact(Box::new(transaction));
    let share = claims.lock(LockOp::AcquireShare { session, wait: true, share: Share { permits: 1, of: None } });
    let take = ShardOp::Take { member: claims.member, count: 2, max: None, rebalance_delay_ms: None };
    let subsession = Command::OpenSubsession { parent: session, key: 1 };
    let others = [share, subsession, map(ephemeral.clone()), fenced(ephemeral), claims.group(GroupOp::Shards(take))];
    [claims.requests().as_slice(), &others].concat()
}

fn release_shard(claims: &Claims) -> Command {
    claims.group(GroupOp::Shards(ShardOp::Release { member: claims.member, shards: vec![(0, Token(1))] }))
}

fn ack(claims: &Claims, attempt: u32) -> Command {
    claims.queue(QueueOp::Settle { task: claims.task, attempt, settlement: Settlement::Done(None) })
}

fn deposals(claims: &Claims) -> Vec<Command> {
    let step_down = |if_term| GroupOp::StepDown { if_term, reason: String::new() };
    let withdraw = GroupOp::SetCandidate { member: claims.member, candidate: false };
    let pinned = GroupOp::StepDownOwn { term: claims.term, reason: String::new() };
    [step_down(None), step_down(Some(claims.term)), pinned, withdraw].map(|op| claims.group(op)).into()
}

/// Returns commands that are this action for the sidecar `name`.
fn commands(action: Action, name: &str, own: &Claims, other: &Claims) -> Vec<Command> {
    let Claims { member, consumer, task, .. } = *other;
    let (options, new_partitions) = (Default::default(), Vec::new());
    match action {
        Action::Register => registration(name),
        Action::EndOwnClaim => vec![
            own.lock(LockOp::Release(own.token)),
            ack(own, 1),
            release_shard(own),
            own.queue(QueueOp::Leave([own.consumer].into())),
            own.group(GroupOp::Release(own.term)),
            own.group(GroupOp::Leave(own.member)),
            Command::CloseSession(own.session),
        ],
        Action::HoldSession => vec![open_session(name)],
        Action::RecordName => vec![
            Command::Registry(RegistryOp::RecordPrimitive {
                address: address("map"),
                options,
                new_partitions: Vec::new(),
            }),
            Command::Registry(RegistryOp::RecordLock {
                address: address("lock"),
                options,
                new_partitions,
                reserved_in: None,
            }),
        ],
        Action::Write => {
            [vec![put("k"), own.queue(QueueOp::Cancel(Some(task)))], on_session(own), deposals(own)].concat()
        }
        Action::DeleteSchedule => vec![schedule(ScheduleOp::Delete)],
        Action::DropMap => vec![map(MapOp::Drop), fenced(MapOp::Drop)],
        Action::DeleteGroup => vec![own.group(GroupOp::Delete)],
        Action::ForgetName => vec![Command::Registry(RegistryOp::ForgetPrimitive(address("map")))],
        Action::PurgeQueue => {
            vec![own.queue(QueueOp::Cancel(None)), own.queue(QueueOp::Purge(DeadLetterSelection::All))]
        }
        Action::ReleaseForeignLock => vec![other.lock(LockOp::Release(other.token))],
        Action::RemoveForeignMember => vec![
            other.group(GroupOp::Evict { member, reason: String::new() }),
            other.group(GroupOp::LeaveAbsent { member, cause: Absence::Drained }),
            other.group(GroupOp::Leave(member)),
        ],
        Action::DeposeForeignLeader => deposals(other),
        Action::StopForeignConsumer => vec![
            other.queue(QueueOp::Credit { consumer, credit: 0 }),
            other.queue(QueueOp::Working { consumer, attempts: [].into() }),
            other.queue(QueueOp::Disconnect([(consumer, Revision(0))].into())),
            other.queue(QueueOp::Leave([own.consumer, consumer].into())),
        ],
        Action::SettleForeignTask => vec![other.queue(QueueOp::Extend { task, attempt: 1, hold_ms: 0 }), ack(other, 1)],
        Action::ActForSidecar => {
            let ends = vec![
                open_session(OTHER),
                release_shard(other),
                other.group(GroupOp::Release(other.term)),
                Command::CloseSession(other.session),
            ];
            [on_session(other), registration(OTHER), ends].concat()
        }
        Action::Maintain => {
            let step = ScheduleStep { handled_ms: 1_000, submits: true, wake_ms: 2_000 };
            let identity = ClientIdentity::new("administer", "app");
            vec![
                Command::ExpireSessions(vec![other.session]),
                Command::ExpireEntries,
                own.group(GroupOp::ReleaseTimedOut(own.term)),
                own.group(GroupOp::Shards(ShardOp::Rebalance)),
                own.queue(QueueOp::AdvanceTime),
                schedule(ScheduleOp::Advance { if_revision: Revision(1), step }),
                Command::Registry(RegistryOp::SetTenancy {
                    partition_group: "unused".into(),
                    tenancy: Default::default(),
                }),
                Command::Registry(RegistryOp::RegisterClient { record: Box::new(record(name)), identity }),
            ]
        }
        _ => panic!("add the commands of {action:?}"),
    }
}

fn without_values<T>(results: Vec<Result<T, Failure>>) -> Vec<Result<(), Failure>> {
    results.into_iter().map(|result| result.map(drop)).collect()
}

/// Makes a call in every way in which it is this action.
async fn attempt(member: &PeerCaller, by: &PeerCaller, action: Action, call: &str) -> Vec<Result<(), Failure>> {
    match (call, action) {
        ("Propose", _) => {
            let (own, other) = (member.claims_for(&by.name).await, member.claims_for(OTHER).await);
            let all = commands(action, &by.name, &own, &other).into_iter();
            let (registry, data): (Vec<_>, Vec<_>) = all.partition(|command| matches!(command, Command::Registry(_)));
            let results = [by.propose(SYSTEM, &registry).await, by.propose(SHOP, &data).await].concat();
            without_values(results)
        }
        ("Query", Action::ReadTopology) => {
            without_values(by.query(SYSTEM, &[Query::Registry, Query::Run(OTHER.into())]).await)
        }
        ("Query", _) => {
            let list = |kind| {
                Query::List(Box::new(ListQuery { kind, prefix: String::new(), after: Default::default(), limit: 1 }))
            };
            let group = member.claims_for(OTHER).await.name.as_str().into();
            let data = [
                Query::Entry { map: "m".into(), key: "k".into() },
                Query::Lock("l".into()),
                Query::Shards { group, selection: ShardSelection::All },
                list(ListKind::Groups),
            ];
            let registry = [Query::Primitive(address("map")), list(ListKind::RecordedMaps(SHOP.into()))];
            without_values([by.query(SHOP, &data).await, by.query(SYSTEM, &registry).await].concat())
        }
        ("KeepAlive" | "Message" | "Raft" | "AppendStreamOpened", _) => {
            vec![send_frame(member, by, action, call).await]
        }
        ("TakePermits", _) => vec![take_permits(by).await],
        _ => vec![Box::pin(call_rpc(by, action, call)).await.map_err(failure_of)],
    }
}

async fn send_frame(member: &PeerCaller, by: &PeerCaller, action: Action, call: &str) -> Result<(), Failure> {
    let partition = partition(SHOP);
    let body = match call {
        "KeepAlive" => {
            let name = if action == Action::ActForSidecar { OTHER } else { &by.name };
            let sessions = vec![peer::SessionRef {
                partition,
                session: member.claims_for(name).await.session.0,
                heard: Vec::new(),
            }];
            Body::KeepAlive(peer::KeepAliveRequest { member: name.to_owned(), incarnation: 1, sessions })
        }
        "Message" => {
            Body::Message(peer::Message { partition, sidecar: OTHER.to_owned(), timeout_ms: 100, ..Default::default() })
        }
        "Raft" => Body::Raft(peer::Raft { partition, ..Default::default() }),
        _ => Body::AppendStreamOpened(peer::AppendStreamOpened { partition, to_node: 0 }),
    };

    match by.call(body).await? {
        Body::KeptAlive(mut response) => match response.sessions.remove(0).result {
            Some(peer::session_alive::Result::Alive(_)) => Ok(()),
            Some(peer::session_alive::Result::Failure(failure)) => Err(failure),
            other => panic!("{other:?}"),
        },
        Body::Messaged(peer::Messaged { result: Some(peer::messaged::Result::Failure(failure)) }) => Err(failure),
        Body::RaftAnswer(peer::RaftAnswer { error, .. })
        | Body::AppendStreamClosed(peer::AppendStreamClosed { error }) => {
            let code = if error.contains("may not replicate") { "forbidden" } else { "InvalidArgument" };
            Err(Failure { code: code.to_owned(), message: error })
        }
        other => panic!("{other:?}"),
    }
}

async fn take_permits(by: &PeerCaller) -> Result<(), Failure> {
    let request = peer::TakePermitsRequest {
        partition: partition(SHOP),
        map: "limits".to_owned(),
        key: by.name.clone(),
        permits: 1,
        limit: 1,
        period_ms: 1_000,
        fence: encode(&None::<Fence>).into(),
        ..Default::default()
    };
    match by.peer().take_permits(request).await.map_err(failure_of)?.into_inner().result {
        Some(peer::take_permits_response::Result::Taken(_)) => Ok(()),
        Some(peer::take_permits_response::Result::Failure(failure)) => Err(failure),
        other => panic!("{other:?}"),
    }
}

async fn call_rpc(by: &PeerCaller, action: Action, call: &str) -> Result<(), tonic::Status> {
    let member = if action == Action::Impersonate { OTHER.to_owned() } else { by.name.clone() };
    let (mut peer, mut admin, mut backups) =
        (by.peer(), AdminClient::new(by.channel.clone()), BackupsClient::new(by.channel.clone()));
    match (call, action) {
        ("Hello", _) => {
            let from = Some(peer::Identity { member, ..Default::default() });
            peer.hello(peer::HelloRequest { from, ..Default::default() }).await.map(drop)
        }
        ("Ping", _) => peer.ping(peer::PingRequest::default()).await.map(drop),
        ("Tunnel", _) => peer.tunnel(stream::empty()).await.map(drop),
        ("Link", _) => peer.link(stream::empty()).await.map(drop),
        ("Reach", _) => peer.reach(link_with(Body::Reached(peer::Reached { member }))).await.map(drop),
        ("Directory", _) => peer.directory(peer::RegistryRequest::default()).await.map(drop),
        ("Subscribe", _) => peer.subscribe(peer::SubscribeRequest { member, ..Default::default() }).await.map(drop),
        ("ListClients", _) => peer.list_clients(peer::ListClientsRequest::default()).await.map(drop),
        ("ListReplicas", _) => peer.list_replicas(peer::ListReplicasRequest::default()).await.map(drop),
        // A caller that names no possible generation makes no session expire.
        ("ReportPredecessor", _) => {
            match peer.report_predecessor(peer::ReportPredecessorRequest { generation: u64::MAX }).await {
                Err(status) if status.message().contains("no cluster can have reached") => Ok(()),
                result => result.map(drop),
            }
        }
        ("Watch", _) => {
            let request =
                peer::WatchRequest { partition: partition(SHOP), key: "map/m".to_owned(), ..Default::default() };
            peer.watch(request).await.map(drop)
        }
        ("Snapshot", _) => peer.snapshot(stream::empty()).await.map(drop),
        ("ProposeFormation", _) => peer.propose_formation(peer::Formation::default()).await.map(drop),
        ("DescribeReplica", _) => peer.describe_replica(peer::DescribeReplicaRequest::default()).await.map(drop),
        ("Admin", Action::BackUp) => admin.status(admin::StatusRequest::default()).await.map(drop),
        ("Admin", Action::Operate) => admin.survey(admin::SurveyRequest::default()).await.map(drop),
        ("Admin", _) => {
            let request = admin::DeletePartitionGroupRequest { name: "unused".to_owned(), force: true };
            admin.delete_partition_group(request).await.map(drop)
        }
        ("Backups", Action::Operate) => backups.import_partition(stream::empty()).await.map(drop),
        ("Backups", Action::BackUp) => {
            let request = admin::ExportPartitionRequest { partition_group: SHOP.to_owned(), partition: 1 };
            backups.export_partition(request).await.map(drop)
        }
        ("Backups", _) => backups.finish_restore(admin::FinishRestoreRequest::default()).await.map(drop),
        _ => panic!("add the call {call}"),
    }
}

/// Returns whether a call has passed the check. Some are incomplete on purpose, so that they change nothing.
fn has_passed<T: std::fmt::Debug>(result: &Result<T, Failure>) -> bool {
    match result.as_ref().map_err(|failure| failure.code.as_str()) {
        Ok(_) | Err("InvalidArgument" | "member_unreachable") => true,
        Err("forbidden") => false,
        Err(_) => panic!("{result:?}"),
    }
}

#[test]
fn every_cell_of_the_table_of_rights_holds_for_a_real_certificate() {
    run(async {
        let ruled = RuledMember::start().await;
        let member = ruled.member();
        let mut columns: Vec<_> = Access::ALL.iter().map(|access| ruled.client(*access)).enumerate().collect();
        columns.extend([
            (4, ruled.member()),
            (5, ruled.caller("operator", "operator", None)),
            (6, ruled.caller("backup", "backup", None)),
            (0, ruled.caller("client", "without-identity", None)),
            (0, ruled.caller("client", "stranger", Some(&ClientIdentity::new("unlisted", "app")))),
            (2, ruled.caller("client", "long-account", Some(&ClientIdentity::new("use", "a".repeat(253))))),
        ]);

        let mut tried = 0;
        for &action in Action::ALL {
            let row = PAGE.lines().find(|line| line.starts_with(&format!("| {} |", action.phrase()))).expect("a row");
            let cells: Vec<bool> = row.split('|').skip(3).map(|cell| cell.trim() == "yes").collect();
            for (call, (column, by)) in action.calls().iter().flat_map(|call| columns.iter().map(move |it| (call, it)))
            {
                let results = Box::pin(attempt(&member, by, action, call)).await;
                let holds = !results.is_empty() && results.iter().all(|result| has_passed(result) == cells[*column]);
                assert!(holds, "{} with {call}: {results:#?}\n{row}", by.name);
                tried += results.len();
            }
        }
        println!("{tried} calls");

        let logs = ruled.cluster.logs(0);
        for action in Action::ALL {
            let field = format!("action=\"{}\"", action.phrase());
            let is_logged = logs.lines().any(|line| line.contains("audit: destructive call") && line.contains(&field));
            assert_eq!(is_logged, action.is_destructive(), "{action:?}\n{logs}");
        }
    });
}

#[test]
fn a_denied_command_or_query_fails_alone_in_its_batch() {
    run(async {
        let ruled = RuledMember::start().await;
        let commands = [map(MapOp::Drop), put("a"), map(MapOp::Drop), map(MapOp::Drop), put("a"), map(MapOp::Drop)];
        let results = ruled.client(Access::Use).propose(SHOP, &commands).await;
        let passed: Vec<_> = results.iter().map(has_passed).collect();
        assert_eq!(passed, [false, true, false, false, true, false]);
        let is_kept = matches!(&results[4], Ok(Ok(Reply::Written { previous, .. })) if previous.0 > 0);
        assert!(is_kept, "the second write must find the first: {results:?}");

        let queries = [Query::Run("a".into()), Query::Primitive(address("map")), Query::Run("b".into())];
        let results = ruled.client(Access::None).query(SYSTEM, &queries).await;
        assert_eq!(results.iter().map(has_passed).collect::<Vec<_>>(), [true, false, true]);
    });
}

#[test]
fn a_claim_that_is_issued_after_the_check_is_out_of_reach() {
    run(async {
        let ruled = RuledMember::start().await;
        let (member, user) = (ruled.member(), ruled.client(Access::Use));
        let own = member.claims_for(&user.name).await;

        // The first command of each batch issues what the others name.
        let [acquire, ..] = own.requests();
        let releases = (1..50).map(|ahead| own.lock(LockOp::Release(Token(own.token.0 + ahead))));
        let requeue =
            own.queue(QueueOp::Settle { task: own.task, attempt: 1, settlement: Settlement::Delayed { delay_ms: 0 } });
        let batches = [
            ([acquire].into_iter().chain(releases).collect(), ErrorCode::TokenUnknown),
            (vec![requeue, ack(&own, 2)], ErrorCode::TaskUnknown),
        ];
        for (commands, code) in batches {
            let results = user.propose(SHOP, &commands).await;
            assert!(matches!(results[0], Ok(Ok(_))), "{results:?}");
            assert!(results[1..].iter().all(|result| matches!(result, Ok(Err(it)) if it.code == code)), "{results:?}");
        }
        assert!(matches!(user.propose(SHOP, &[ack(&own, 2)]).await[0], Ok(Ok(_))), "once issued, it is the caller's");
    });
}

#[test]
fn a_step_down_without_a_term_deposes_a_successor_only_for_an_administrator() {
    run(async {
        let ruled = RuledMember::start().await;
        let member = ruled.member();
        for access in [Access::Use, Access::Administer] {
            let caller = ruled.client(access);
            let own = member.claims_for(&caller.name).await;
            let [_, join, _] = Claims { name: own.name.clone(), ..member.claims_for(OTHER).await }.requests();
            member.propose(SHOP, &[join]).await;

            // The whole batch is checked while the caller leads.
            let step_down = own.group(GroupOp::StepDown { if_term: None, reason: String::new() });
            let batch = [step_down.clone(), own.group(GroupOp::Release(own.term)), step_down];
            let results = caller.propose(SHOP, &batch).await;
            let [Ok(Ok(Reply::Group(first))), _, Ok(Ok(Reply::Group(last)))] = &results[..] else {
                panic!("{results:?}")
            };

            assert!(first.releasing && last.leader != first.leader, "{results:?}");
            assert_eq!(last.releasing, access == Access::Administer);
        }
    });
}

#[test]
fn the_registry_shows_a_stranger_neither_the_names_nor_the_pods_of_a_tenant() {
    run(async {
        let ruled = RuledMember::start().await;
        let tenant = ruled.client(Access::Use);
        tenant.propose(SYSTEM, &registration(&tenant.name)[..1]).await;

        for (access, is_shown) in [(Access::Use, true), (Access::None, false)] {
            let registry = ruled.client(access).query(SYSTEM, &[Query::Registry]).await.remove(0).expect("read");
            let text = format!("{registry:?}");
            assert_eq!([text.contains("\"ready\""), text.contains(&tenant.name)], [is_shown; 2], "{text}");
        }
    });
}

#[test]
fn a_tenant_writes_no_data_into_the_log_of_the_management_group() {
    run(async {
        let ruled = RuledMember::start().await;
        let tenant = ruled.client(Access::Administer);
        let results = tenant.propose(SYSTEM, &[put("k"), open_session(&tenant.name)]).await;
        assert_eq!(results.iter().map(has_passed).collect::<Vec<_>>(), [false, false]);
    });
}
