//! The light applications of the pods, and the observer of a member's replicas. Reads and writes have the default deadline.

use std::time::Duration;

use coterie_core::limits::DEADLINE_MS_MAX;
use coterie_proto::v1;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::join_stream_response::Kind;
use coterie_proto::v1::locks_client::LocksClient;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_workloads::checkers::leaders::LeaderClaim;
use coterie_workloads::checkers::linearizability::{Call, OperationOutcome, WriteCondition};
use coterie_workloads::registers::MAP;
use coterie_workloads::rng::SeededRng;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::bounds::PACE_MS;
use crate::application::{WORKERS, channel};
use crate::cluster::HostRun;
use crate::history::History;
use crate::inspector;
use crate::progress::{Bulk, Guarantee};
use crate::world::CLIENT_HOSTS;

/// The lease of a pod's lock. It outlasts the run, so only the session can end the lock.
const LOCK_TTL_MS: u64 = 600_000;
/// The pause of a bulk writer after a refusal.
const BULK_BACKOFF: Duration = Duration::from_millis(500);

/// Starts the observer of a member.
pub(super) fn start_on_member(host_run: HostRun) {
    tokio::spawn(observe(host_run));
}

async fn observe(host_run: HostRun) {
    let (host, history) = (host_run.host, &host_run.history);
    let mut has_inspector = false;
    loop {
        tokio::time::sleep(inspector::POLL_INTERVAL).await;
        if !has_inspector && history.observations().progress.is_inspecting {
            has_inspector = true;
            tokio::spawn(inspector::inspect(host_run.clone()));
        }

        for (id, partition) in host_run.node.host().partitions.all() {
            let leadership = partition.leadership().borrow().clone();
            let revision = partition.with_machine(|machine| machine.revision().0);
            if leadership.leading {
                history.record_partition_leader(host, &id.to_string(), leadership.term);
            }

            let mut observations = history.observations();
            let progress = observations.progress.partitions.entry(id.clone()).or_default();
            progress.revisions.insert(host, revision);
            progress.terms.entry(leadership.term).or_insert_with(|| {
                history.note(host, &format!("{id} term={} begins", leadership.term));
                history.now_ms()
            });
            if leadership.leading {
                progress.leaders.entry(leadership.term).or_insert((history.now_ms(), host));
            }
        }
    }
}

/// Starts the applications of a pod.
pub(super) fn start_on_pod(host_run: HostRun) {
    let HostRun { host, seed, history, .. } = host_run;
    let application = |name: &str| Application {
        host,
        history: history.clone(),
        channel: channel(),
        rng: SeededRng::new(seed, &format!("{name} of {host}")),
    };
    tokio::spawn(application("writer").write());
    tokio::spawn(application("reader").read());
    tokio::spawn(application("holder").hold_lock());
    tokio::spawn(application("candidate").stay_in_group());
    tokio::spawn(application("loader").load_on_request());
}

struct Application {
    host: &'static str,
    history: History,
    channel: Channel,
    rng: SeededRng,
}

impl Application {
    async fn pace(&self) {
        tokio::time::sleep(self.rng.millis(PACE_MS / 2, PACE_MS)).await;
    }

    fn note_failure(&self, call: &str, status: &Status) {
        self.history.note(self.host, &format!("{call} failed: {} {}", code(status).unwrap_or("-"), status.message()));
    }

    fn record_loss(&self, claim: &'static str) {
        self.history.note(self.host, &format!("lost its {claim}"));
        self.history.observations().progress.pod(self.host).losses.push((self.history.now_ms(), claim));
    }

    /// Writes the pod's own key.
    async fn write(self) {
        let (mut maps, clients) = (MapsClient::new(self.channel.clone()), &self.history.clients);
        loop {
            self.pace().await;
            let value = clients.next();
            let number = clients.record_call(self.host, self.host, Call::Write(value, WriteCondition::Always));
            let value = value.to_be_bytes().to_vec().into();
            let request = v1::PutRequest { map: MAP.into(), key: self.host.into(), value, ..Default::default() };

            match maps.put(request).await {
                Ok(response) => {
                    let v1::PutResponse { revision, previous_revision: previous } = response.into_inner();
                    clients.record_outcome(number, OperationOutcome::Changed { revision, previous });
                    self.history.observations().progress.pod(self.host).writes_ms.push(self.history.now_ms());
                }
                Err(status) => {
                    self.note_failure("write", &status);
                    if !matches!(code(&status), Some("unknown" | "expired") | None) {
                        clients.record_not_applied(number);
                    }
                }
            }
        }
    }

    /// Reads the keys of all pods. Leased reads must be linearizable too, because the clocks stay within their margin.
    async fn read(self) {
        let (mut maps, clients) = (MapsClient::new(self.channel.clone()), &self.history.clients);
        loop {
            self.pace().await;
            let key = self.rng.choose(&CLIENT_HOSTS);
            let consistency = self.rng.choose(&[v1::Consistency::Linearizable, v1::Consistency::Leased]).into();
            let number = clients.record_call(self.host, key, Call::Read);
            let request = v1::GetEntryRequest { map: MAP.into(), key: key.into(), consistency, ..Default::default() };

            match maps.get(request).await {
                Ok(response) => {
                    let decode = |value: &[u8]| u64::from_be_bytes(value.try_into().expect("values are eight bytes"));
                    let found = response.into_inner().entry.map(|entry| (decode(&entry.value), entry.revision));
                    clients.record_outcome(number, OperationOutcome::Value(found));
                    self.history.observations().progress.pod(self.host).reads_ms.push(self.history.now_ms());
                }
                Err(status) => self.note_failure("read", &status),
            }
        }
    }

    /// Holds the pod's own lock.
    async fn hold_lock(self) {
        let mut locks = LocksClient::new(self.channel.clone());
        loop {
            self.pace().await;
            let request = v1::AcquireRequest { lock: self.host.into(), ttl_ms: LOCK_TTL_MS, ..Default::default() };
            match locks.acquire(with_longest_deadline(request)).await {
                Ok(granted) => self.renew_until_lost(granted.into_inner().token).await,
                Err(status) => self.note_failure("acquire", &status),
            }
        }
    }

    async fn renew_until_lost(&self, token: u64) {
        let mut locks = LocksClient::new(self.channel.clone());
        loop {
            let sent_ms = self.history.now_ms();
            match locks.renew(v1::RenewLockRequest { lock: self.host.into(), token, ..Default::default() }).await {
                Ok(renewed) => {
                    let until_ms = sent_ms + renewed.into_inner().ttl_ms;
                    let guarantee = Guarantee { from_ms: self.history.now_ms(), until_ms };
                    self.history.observations().progress.pod(self.host).lock.push(guarantee);
                }
                Err(status) if code(&status) == Some("token_unknown") => return self.record_loss("lock"),
                Err(status) => self.note_failure("renew", &status),
            }
            self.pace().await;
        }
    }

    /// Stays a candidate of the group, and leads whenever it may.
    async fn stay_in_group(self) {
        loop {
            self.pace().await;
            if let Err(status) = self.follow_membership().await {
                self.note_failure("membership", &status);
            }

            let had_joined = std::mem::take(&mut self.history.observations().progress.pod(self.host).has_joined);
            if had_joined {
                self.record_loss("membership");
            }
        }
    }

    async fn follow_membership(&self) -> Result<(), Status> {
        let request = with_longest_deadline(v1::JoinRequest { group: WORKERS.into(), ..Default::default() });
        let mut stream = GroupsClient::new(self.channel.clone()).join_stream(request).await?.into_inner();
        while let Some(message) = stream.message().await? {
            match message.kind {
                Some(Kind::Joined(_)) => self.history.observations().progress.pod(self.host).has_joined = true,
                Some(Kind::Session(state)) if state == v1::SessionState::Lost as i32 => break,
                Some(Kind::Self_(v1::SelfState { leads: true, member, term, valid_ms, .. })) => {
                    self.history.note(self.host, &format!("leads member={member} term={term} for {valid_ms} ms"));
                    let (from_ms, until_ms) = (self.history.now_ms(), self.history.now_ms() + valid_ms);
                    self.history.observations().progress.pod(self.host).lead.push(Guarantee { from_ms, until_ms });
                    let claim = LeaderClaim { group: WORKERS.into(), member, term, from_ms, until_ms };
                    self.history.clients.observations().claims.push(claim);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Starts the load that the driver requests, unless another pod sees the request first.
    async fn load_on_request(self) {
        loop {
            tokio::time::sleep(inspector::POLL_INTERVAL).await;
            let Some(bulk) = self.history.observations().progress.bulk_request.take() else { continue };
            self.history.note(self.host, &format!("LOAD {bulk:?}"));
            for writer in 0..bulk.writers {
                tokio::spawn(write_bulk(self.channel.clone(), self.history.clone(), writer, bulk));
            }
        }
    }
}

async fn write_bulk(channel: Channel, history: History, writer: usize, bulk: Bulk) {
    let mut maps = MapsClient::new(channel);
    let value = vec![1_u8; bulk.value_bytes].into();
    let put = v1::PutRequest { map: "bulk".into(), key: writer.to_string(), value, ..Default::default() };

    let end_ms = history.now_ms() + bulk.duration_ms;
    loop {
        // The bound of a single large value may exceed the default deadline.
        let request =
            if bulk.duration_ms == 0 { with_longest_deadline(put.clone()) } else { Request::new(put.clone()) };
        if maps.put(request).await.is_ok() {
            history.observations().progress.bulk_writes_ms.push(history.now_ms());
        } else {
            tokio::time::sleep(BULK_BACKOFF).await;
        }
        if history.now_ms() >= end_ms {
            return;
        }
    }
}

/// Builds a request that may need more than one commit, such as the first claim of a session.
fn with_longest_deadline<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("coterie-timeout-ms", DEADLINE_MS_MAX.into());
    request
}

fn code(status: &Status) -> Option<&str> {
    status.metadata().get("coterie-code")?.to_str().ok()
}
