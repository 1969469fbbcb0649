//! A pod's applications, one for each claim. Each relies on every promise to its end, and never gives a claim up.

use std::time::Duration;

use coterie_core::limits::{ATTEMPTS_MAX, SESSION_TTL_MS_DEFAULT};
use coterie_proto::v1;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::locks_client::LocksClient;
use coterie_proto::v1::tasks_client::TasksClient;
use coterie_workloads::checkers::leaders::LeaderClaim;
use coterie_workloads::rng::SeededRng;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::{CONFIRM_TIMEOUT_MS_MIN, Claim, Holder};
use crate::application::channel;
use crate::cluster::HostRun;
use crate::history::History;
use crate::world::CLIENT_HOSTS;

/// The longest pause between two calls of an application.
const PACE_MS: u64 = 500;
const QUEUE: &str = "endless";

/// Starts the applications of a pod.
pub(super) fn start(host_run: HostRun) {
    let HostRun { host, seed, history, .. } = host_run;
    let pod = CLIENT_HOSTS.iter().position(|known| *known == host).expect("it runs on a pod");
    for claim in Claim::ALL {
        let rng = SeededRng::new(seed, &format!("{claim:?} of {host}"));
        tokio::spawn(Application { pod, claim, history: history.clone(), channel: channel(), rng }.run());
    }
}

struct Application {
    pod: usize,
    claim: Claim,
    history: History,
    channel: Channel,
    rng: SeededRng,
}

impl Application {
    async fn run(self) {
        loop {
            self.pace().await;
            let ended = match self.claim {
                Claim::Lead => self.lead(0).await,
                Claim::ImpatientLead => self.lead(CONFIRM_TIMEOUT_MS_MIN).await,
                Claim::Shard => self.own_shard().await,
                Claim::Lock => self.hold_lock().await,
                Claim::Task => self.hold_task().await,
            };
            self.note(&format!("begins anew after {:?}", ended.as_ref().map_err(Status::message)));
        }
    }

    /// Waits for the next call, which a freeze delays. Returns the time.
    async fn pace(&self) -> u64 {
        loop {
            tokio::time::sleep(self.rng.millis(PACE_MS / 2, PACE_MS)).await;
            let now_ms = self.history.now_ms();
            if self.history.observations().freezes.frozen_until_ms.get(&(self.claim, self.pod)) <= Some(&now_ms) {
                return now_ms;
            }
        }
    }

    fn note(&self, event: &str) {
        self.history.note(CLIENT_HOSTS[self.pod], &format!("{:?} {event}", self.claim));
    }

    fn record_promise(&self, token: u64, until_ms: u64) {
        let (pod, from_ms) = (self.pod, self.history.now_ms());
        if until_ms <= from_ms {
            return;
        }
        self.note(&format!("is promised until {until_ms} token={token}"));

        let freezes = &mut self.history.observations().freezes;
        let promise = LeaderClaim { group: self.claim.name(), member: pod as u64, term: token, from_ms, until_ms };
        freezes.promises.push(promise);
        if freezes.holders.get(&self.claim).is_none_or(|holder| holder.token != token) {
            freezes.holders.insert(self.claim, Holder { pod, token, since_ms: from_ms });
        }
    }

    async fn join(&self, request: v1::JoinRequest) -> Result<(u64, Streaming<v1::JoinStreamResponse>), Status> {
        let request = v1::JoinRequest { group: self.claim.name(), brief: true, ..request };
        let mut stream = GroupsClient::new(self.channel.clone()).join_stream(request).await?.into_inner();
        match stream.message().await?.and_then(|message| message.kind) {
            Some(v1::join_stream_response::Kind::Joined(joined)) => Ok((joined.member.unwrap_or_default().id, stream)),
            other => Err(Status::aborted(format!("the stream began with {other:?}"))),
        }
    }

    async fn lead(&self, confirm_timeout_ms: u64) -> Result<(), Status> {
        let join = v1::JoinRequest { confirm_timeout_ms: Some(confirm_timeout_ms), ..Default::default() };
        let (member, mut stream) = self.join(join).await?;
        let request = v1::SelfRequest { group: self.claim.name(), member, confirms: true, ..Default::default() };

        while read_arrived(&mut stream).await?.is_some() {
            let sent_ms = self.pace().await;
            let Ok(response) = GroupsClient::new(self.channel.clone()).self_(request.clone()).await else { continue };
            for state in response.into_inner().members.iter().filter(|state| state.leads) {
                self.record_promise(state.term, sent_ms + state.valid_ms);
            }
        }
        Ok(())
    }

    async fn own_shard(&self) -> Result<(), Status> {
        let join =
            v1::JoinRequest { shards: 1, candidate: Some(false), confirm_timeout_ms: Some(0), ..Default::default() };
        let (member, mut stream) = self.join(join).await?;
        let request = v1::SelfShardsRequest { group: self.claim.name(), member, ..Default::default() };

        while read_arrived(&mut stream).await?.is_some() {
            let sent_ms = self.pace().await;
            let Ok(owned) = GroupsClient::new(self.channel.clone()).self_shards(request.clone()).await else {
                continue;
            };
            for shard in owned.get_ref().shards.iter().filter(|shard| !shard.releasing) {
                self.record_promise(shard.token, sent_ms + owned.get_ref().valid_ms);
            }
        }
        Ok(())
    }

    async fn hold_lock(&self) -> Result<(), Status> {
        let (mut locks, lock) = (LocksClient::new(self.channel.clone()), self.claim.name());
        let acquire =
            v1::AcquireRequest { lock: lock.clone(), wait_ms: SESSION_TTL_MS_DEFAULT / 2, ..Default::default() };
        let token = locks.acquire(acquire).await?.into_inner().token;

        loop {
            let sent_ms = self.pace().await;
            let renewed = locks.renew(v1::RenewLockRequest { lock: lock.clone(), token, ..Default::default() }).await?;
            self.record_promise(token, sent_ms + renewed.into_inner().ttl_ms);
        }
    }

    /// Works on the queue's one task, which has no hold time and never ends.
    async fn hold_task(&self) -> Result<(), Status> {
        let (mut tasks, group) = (TasksClient::new(self.channel.clone()), self.claim.name());
        let create = v1::CreateGroupRequest { group: group.clone(), ..Default::default() };
        GroupsClient::new(self.channel.clone()).create(create).await?;
        let submit = v1::SubmitRequest {
            group: group.clone(),
            queue: QUEUE.into(),
            key: QUEUE.into(),
            max_attempts: ATTEMPTS_MAX,
            detached: true,
            ..Default::default()
        };
        tasks.submit(submit).await?;

        let consume = v1::ConsumeRequest {
            group: group.clone(),
            queue: QUEUE.into(),
            confirm_timeout_ms: Some(0),
            ..Default::default()
        };
        let mut stream = tasks.consume(consume).await?.into_inner();
        let mut extend = v1::ExtendRequest { group, queue: QUEUE.into(), ..Default::default() };
        while let Some(arrived) = read_arrived(&mut stream).await? {
            for message in arrived {
                if let Some(v1::consume_response::Kind::Task(task)) = message.kind {
                    (extend.task, extend.attempt) = (task.task, task.attempt);
                }
            }

            let sent_ms = self.pace().await;
            if extend.task != 0
                && let Ok(extended) = tasks.extend(extend.clone()).await
            {
                self.record_promise(extend.attempt.into(), sent_ms + extended.into_inner().valid_ms);
            }
        }
        Ok(())
    }
}

/// Returns the messages that have arrived, or `None` at the end of the stream.
async fn read_arrived<T>(stream: &mut Streaming<T>) -> Result<Option<Vec<T>>, Status> {
    let mut arrived = Vec::new();
    while let Ok(message) = tokio::time::timeout(Duration::ZERO, stream.message()).await {
        let Some(message) = message? else { return Ok(None) };
        arrived.push(message);
    }
    Ok(Some(arrived))
}
