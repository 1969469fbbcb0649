//! A member with rules in its configuration file, and callers of its peer port with certificates of their own.

use coterie_cli::local::{LocalCluster, Plan};
use coterie_conformance::harness::{grpc, start};
use coterie_conformance::wire::primitives::put;
use coterie_conformance::{Primitives as _, eventually};
use coterie_core::command::{self, Command, Envelope, GroupOp, LockOp, Outcome, Presence, Query, QueueOp, Reply};
use coterie_core::command::{Addressee, AwaitMode, Submission, TaskTimes};
use coterie_core::config::builder::Group;
use coterie_core::tenancy::{Access, ClientIdentity, ClientRule};
use coterie_core::{ConsumerId, MemberId, QueueId, SessionId, TaskId, Term, Token, certificate};
use coterie_proto::peer::frame::Body;
use coterie_proto::peer::peer_client::PeerClient;
use coterie_proto::peer::{self, Failure, Frame, Frames, Opening};
use futures_util::{Stream, StreamExt as _, stream};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

/// The partition group with rules. Each access is granted to the namespace of its name.
pub(super) const SHOP: &str = "shop";
pub(super) const SYSTEM: &str = "system";
const TIMEOUT_MS: u64 = 30_000;

pub(super) struct RuledMember {
    pub(super) cluster: LocalCluster,
    authorities: String,
    issuer: Issuer<'static, KeyPair>,
}

impl RuledMember {
    pub(super) async fn start() -> Self {
        let plan = Plan::new(1).configure(|_, builder| {
            let rules = Access::ALL.iter().map(|access| ClientRule::new(access.label(), *access));
            let group = || Group::raft(["member-1"]);
            builder.management_group(group()).partition_group(SHOP, group().partitions(1).clients(rules))
        });
        let cluster = LocalCluster::prepare(&plan).expect("prepare");

        let (key, mut params) = (KeyPair::generate().expect("a key"), CertificateParams::default());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let path = cluster.home().join("tls/ca.pem");
        let authorities =
            std::fs::read_to_string(&path).expect("read") + &params.self_signed(&key).expect("sign").pem();
        std::fs::write(path, &authorities).expect("write");

        start(&cluster, [0]).await;
        // A lifetime needs the partition at a later machine version than it starts with.
        let write = coterie_proto::v1::PutRequest { ttl_ms: Some(1_000), ..put("ready", "k", "v") };
        eventually("the group serves", || async {
            grpc(&cluster, 0).put(write.clone()).await.map_err(|it| it.to_string())
        })
        .await;
        Self { cluster, authorities, issuer: Issuer::new(params, key) }
    }

    /// Connects with a new certificate for `ROLE.coterie.internal`.
    pub(super) fn caller(&self, role: &str, name: &str, identity: Option<&ClientIdentity>) -> PeerCaller {
        let key = KeyPair::generate().expect("a key");
        let names = certificate::sidecar_names(&format!("{role}.coterie.internal"), name, identity);
        let certificate = CertificateParams::new(names).expect("names").signed_by(&key, &self.issuer).expect("sign");

        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(&self.authorities))
            .identity(Identity::from_pem(certificate.pem(), key.serialize_pem()))
            .domain_name("member.coterie.internal");
        let endpoint =
            Endpoint::from_shared(format!("https://{}", self.cluster.member(0).peer_address())).expect("a URL");
        PeerCaller { name: name.to_owned(), channel: endpoint.tls_config(tls).expect("TLS").connect_lazy() }
    }

    /// Adds a client sidecar whose certificate has exactly these names. Returns its index.
    pub(super) fn add_sidecar(&self, names: &[&str]) -> usize {
        let index = self.cluster.add_client("pod", &ClientIdentity::new("use", "app"), |builder| builder).expect("add");
        let (key, names) = (KeyPair::generate().expect("a key"), Vec::from_iter(names.iter().map(ToString::to_string)));
        let certificate = CertificateParams::new(names).expect("names").signed_by(&key, &self.issuer).expect("sign");

        for (file, pem) in [("tls.pem", certificate.pem()), ("tls.key", key.serialize_pem())] {
            std::fs::write(self.cluster.member(index).directory.join(file), pem).expect("write");
        }
        index
    }

    pub(super) fn client(&self, access: Access) -> PeerCaller {
        self.caller("client", &format!("pod.{}", access.label()), Some(&ClientIdentity::new(access.label(), "app")))
    }

    pub(super) fn member(&self) -> PeerCaller {
        self.caller("member", "trusted", None)
    }
}

pub(super) struct PeerCaller {
    pub(super) name: String,
    pub(super) channel: Channel,
}

pub(super) fn partition(group: &str) -> Option<peer::Partition> {
    Some(peer::Partition { group: group.to_owned(), index: 1 })
}

/// Returns a link that sends one frame and stays open.
pub(super) fn link_with(body: Body) -> impl Stream<Item = Frames> {
    let opening = Some(Opening { version: 1, newest: u32::MAX, ..Opening::default() });
    stream::iter([Frames { opening, frames: vec![Frame { id: 1, body: Some(body) }], fork_id: 0 }])
        .chain(stream::pending())
}

pub(super) fn failure_of(status: tonic::Status) -> Failure {
    let is_denied = status.code() == tonic::Code::PermissionDenied;
    let code = if is_denied { "forbidden".to_owned() } else { format!("{:?}", status.code()) };
    Failure { code, message: status.message().to_owned() }
}

impl PeerCaller {
    pub(super) fn peer(&self) -> PeerClient<Channel> {
        PeerClient::new(self.channel.clone())
    }

    pub(super) async fn call(&self, body: Body) -> Result<Body, Failure> {
        let mut answers = self.peer().link(link_with(body)).await.map_err(failure_of)?.into_inner();
        let mut answer = answers.message().await.expect("the link lasts").expect("it answers");
        Ok(answer.frames.remove(0).body.expect("a body"))
    }

    /// Sends commands as one batch.
    pub(super) async fn propose(&self, group: &str, commands: &[Command]) -> Vec<Result<Outcome, Failure>> {
        let bodies =
            commands.iter().map(|it| Envelope { request: None, command: it.clone() }.encode().into()).collect();
        let request =
            peer::ProposeRequest { partition: partition(group), bodies, timeout_ms: TIMEOUT_MS, ..Default::default() };
        let result = |answer: peer::Proposed| match answer.result {
            Some(peer::proposed::Result::Outcome(bytes)) => Ok(command::decode("outcome", &bytes).expect("decode")),
            Some(peer::proposed::Result::Failure(failure)) => Err(failure),
            other => panic!("{other:?}"),
        };

        match self.call(Body::Propose(request)).await {
            Ok(Body::Proposed(response)) => response.answers.into_iter().map(result).collect(),
            Ok(other) => panic!("{other:?}"),
            Err(failure) => vec![Err(failure); commands.len()],
        }
    }

    /// Sends queries as one batch.
    pub(super) async fn query(&self, group: &str, queries: &[Query]) -> Vec<Result<command::QueryResult, Failure>> {
        let request = peer::QueryRequest {
            partition: partition(group),
            queries: queries.iter().map(|query| command::encode(query).into()).collect(),
            kind: peer::ReadKind::Stale.into(),
            timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        let result = |answer: peer::Queried| match answer.result.expect("a result") {
            peer::queried::Result::Answer(bytes) => Ok(command::decode("answer", &bytes).expect("decode")),
            peer::queried::Result::Failure(failure) => Err(failure),
        };

        match self.call(Body::Query(request)).await {
            Ok(Body::Queried(peer::QueryResponse {
                result: Some(peer::query_response::Result::Answers(all)), ..
            })) => all.answers.into_iter().map(result).collect(),
            Ok(other) => panic!("{other:?}"),
            Err(failure) => vec![Err(failure); queries.len()],
        }
    }

    async fn apply(&self, command: Command) -> Reply {
        self.propose(SHOP, &[command]).await.remove(0).expect("it is proposed").expect("it is applied")
    }

    /// Gives a sidecar a claim of every kind, under a new name. This takes a member's certificate.
    pub(super) async fn claims_for(&self, sidecar: &str) -> Claims {
        let Reply::Session(session) = self.apply(open_session(sidecar)).await else { panic!("no session") };
        let mut claims = Claims { name: coterie_conformance::unique_name("n"), session, ..Claims::default() };

        let submission = Submission {
            to: Addressee::Anyone,
            value: "v".into(),
            priority: 0,
            attempts_max: 9,
            awaits: AwaitMode::Nothing,
            times: TaskTimes::default(),
            key: "".into(),
        };
        let commands = [claims.requests().as_slice(), &[claims.queue(QueueOp::Submit(submission))]].concat();
        for result in self.propose(SHOP, &commands).await {
            match result.expect("it is proposed").expect("it is applied") {
                Reply::LockRequest(request) => claims.token = request.token,
                Reply::Joined(joined) => (claims.member, claims.term) = (joined.0, joined.1.term),
                Reply::Consumer { consumer, .. } => claims.consumer = consumer,
                Reply::Task(task) => claims.task = task,
                other => panic!("{other:?}"),
            }
        }

        self.apply(claims.queue(QueueOp::Credit { consumer: claims.consumer, credit: 1 })).await;
        claims
    }
}

pub(super) fn open_session(sidecar: &str) -> Command {
    Command::OpenSession { member: sidecar.into(), incarnation: 1, ttl_ms: 600_000 }
}

/// A session that holds a lock, leads a group, and holds the first attempt of a task.
#[derive(Default)]
pub(super) struct Claims {
    pub(super) name: String,
    pub(super) session: SessionId,
    pub(super) token: Token,
    pub(super) member: MemberId,
    pub(super) term: Term,
    pub(super) consumer: ConsumerId,
    pub(super) task: TaskId,
}

impl Claims {
    /// Returns the commands that request the lock, join and consume on the session.
    pub(super) fn requests(&self) -> [Command; 3] {
        let (session, metadata, zone) = (self.session, Default::default(), String::new());
        [
            self.lock(LockOp::Acquire { session, wait: true }),
            self.group(GroupOp::Join { session, metadata, zone, presence: Presence::Lease, candidate: true }),
            self.queue(QueueOp::Consume { session, member: None }),
        ]
    }

    pub(super) fn lock(&self, op: LockOp) -> Command {
        Command::Lock { name: self.name.as_str().into(), op }
    }

    pub(super) fn group(&self, op: GroupOp) -> Command {
        Command::Group { name: self.name.as_str().into(), op }
    }

    pub(super) fn queue(&self, op: QueueOp) -> Command {
        Command::Queue { id: QueueId { group: self.name.as_str().into(), queue: "q".into() }, op }
    }
}
