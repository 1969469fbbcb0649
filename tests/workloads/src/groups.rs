//! Group members. They join by stream or lease, lead, release, promote and evict each other, and leave or vanish.

use std::sync::Arc;
use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::group_event::Kind as Event;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::join_stream_response::Kind;
use coterie_proto::v1::maps_client::MapsClient;
use tonic::transport::Channel;

use crate::call::{TIMEOUT, pace, request};
use crate::checkers::election_events::ElectionEvent;
use crate::checkers::leaders::LeaderClaim;
use crate::context::{Actor, ClientContext};
use crate::fences;

/// The names of the groups.
pub const GROUPS: [&str; 2] = ["crew", "watch"];
const CLIENTS: usize = 2;
/// The release timeouts that clients configure.
const RELEASE_TIMEOUTS_MS: [u64; 3] = [50, 500, 5_000];
const POLL: Duration = Duration::from_millis(100);
/// The reason of a `left` event after a session expiry.
pub const SESSION_EXPIRED: &str = "session_expired";

/// Starts the group members for one sidecar.
pub fn start(context: &ClientContext) {
    for number in 1..=CLIENTS {
        let actor = context.client(&format!("member-{number}"));
        let (groups, maps) = (GroupsClient::new(context.channel()), MapsClient::new(context.channel()));
        tokio::spawn(Client { actor, groups, maps }.run());
    }
}

/// Formats a group event for the history. Returns `None` for events that are not recorded.
pub fn describe(event: &Event) -> Option<String> {
    Some(match event {
        Event::Joined(member) => format!("joined {}", member.id),
        Event::Left(left) => format!("left {} {}", left.member, left.reason),
        Event::Elected(elected) => format!("elected {} {}", elected.leader, elected.term),
        Event::Vacated(vacated) => format!("vacated {} {}", vacated.leader, vacated.term),
        Event::Term(term) => format!("term {term}"),
        Event::SelfState(state) => format!("self {}", state.member),
        Event::Releasing(releasing) => format!("releasing {} {}", releasing.leader, releasing.term),
        Event::Config(config) => format!("config {}", config.config_revision),
        Event::Updated(member) => format!("updated {} {}", member.id, u8::from(member.candidate)),
        Event::Promoted(promoted) => format!("promoted {}", promoted.member),
        Event::Deleted(_) => "deleted".to_owned(),
        Event::Snapshot(_) | Event::Resync(_) | Event::Connection(_) => return None,
    })
}

/// Parses the output of [`describe`], if the event affects elections.
pub fn parse(what: &str) -> Option<ElectionEvent> {
    let mut words = what.split(' ');
    let kind = words.next()?;
    let mut number = || words.next()?.parse::<u64>().ok();
    match kind {
        "joined" => Some(ElectionEvent::Joined(number()?)),
        "left" => Some(ElectionEvent::Left(number()?)),
        "elected" => Some(ElectionEvent::Elected { leader: number()?, term: number()? }),
        "vacated" => Some(ElectionEvent::Vacated(number()?)),
        "updated" => Some(ElectionEvent::Candidacy { member: number()?, candidate: number()? == 1 }),
        "promoted" => Some(ElectionEvent::Promoted(number()?)),
        "deleted" => Some(ElectionEvent::Deleted),
        _ => None,
    }
}

struct Client {
    actor: Arc<Actor>,
    groups: GroupsClient<Channel>,
    maps: MapsClient<Channel>,
}

impl Client {
    async fn run(mut self) {
        while !self.actor.observations().is_stopping {
            self.actor.rest(5, 300).await;
            let group = self.actor.rng.choose(&GROUPS);
            let stay = self.actor.rng.millis(200, 6_000);
            if self.actor.rng.below(16) == 0 {
                self.configure(group).await;
            }
            match self.actor.rng.below(3) {
                0 => self.by_lease(group, stay).await,
                _ => self.by_stream(group, stay).await,
            }
        }
    }

    async fn configure(&mut self, group: &str) {
        let release_timeout_ms = Some(self.actor.rng.choose(&RELEASE_TIMEOUTS_MS));
        let config = Some(v1::GroupConfig { release_timeout_ms, max_members: None });
        let message = v1::ConfigureGroupRequest { group: group.to_owned(), config, ..Default::default() };
        let call = self.groups.configure(request(message, TIMEOUT));
        if self.actor.call(&format!("configure {group}"), TIMEOUT, call).await.is_some() {
            self.actor.note(&format!("configured {group} {release_timeout_ms:?}"));
        }
    }

    /// Joins by stream. Most members release when notified, and the others ignore the notification.
    async fn by_stream(&mut self, group: &str, stay: Duration) {
        let message = v1::JoinRequest { group: group.to_owned(), ..Default::default() };
        let call = self.groups.join_stream(request(message, TIMEOUT));
        let Some(mut stream) = self.actor.call(&format!("join {group}"), TIMEOUT, call).await else {
            return;
        };
        let end = tokio::time::Instant::now() + stay;
        let (mut member, mut released_term, releases_when_notified) = (0, 0, self.actor.rng.below(3) > 0);
        while let Ok(Ok(Some(message))) = tokio::time::timeout_at(end, stream.message()).await {
            match message.kind {
                Some(Kind::Joined(joined)) => {
                    member = joined.member.unwrap_or_default().id;
                    self.actor.note(&format!("joined {group} member={member}"));
                }
                Some(Kind::Self_(state)) => {
                    // A pushed state may be stale if the process was paused, so a leader confirms it with a request.
                    if !state.leads {
                        self.end_claims(group, member);
                    } else if state.term > released_term {
                        self.read_self(group, member, released_term).await;
                    }
                    if state.releasing && releases_when_notified && state.term > released_term {
                        released_term = state.term;
                        self.release(group, member, state.term);
                    } else if state.leads && self.actor.rng.below(8) == 0 {
                        self.step_down(group, state.term);
                    }
                }
                // A pushed state may be stale, but `lost` is final.
                Some(Kind::Session(state)) if state == i32::from(v1::SessionState::Lost) => {
                    self.actor.note(&format!("lost its session {group} member={member}"));
                    let now_ms = self.actor.now_ms();
                    self.actor.observations().sessions.record_state(group, member, v1::SessionState::Lost, now_ms);
                }
                Some(Kind::Event(v1::GroupEvent { kind: Some(event), .. })) => self.interfere(group, &event),
                Some(Kind::Event(_) | Kind::Session(_) | Kind::OwnedShards(_)) | None => {}
            }
        }
        // A member stops acting as the leader when it closes its stream.
        self.end_claims(group, member);
        self.actor.note(&format!("leaves {group} member={member}"));
        if self.actor.rng.below(2) == 0 {
            self.leave(group, member).await;
        }
    }

    /// Joins with a lease, and polls its state and renews for the duration `stay`.
    async fn by_lease(&mut self, group: &str, stay: Duration) {
        let ttl_ms = 1_000 + self.actor.rng.below(4_000);
        let message = v1::JoinRequest { group: group.to_owned(), ttl_ms, ..Default::default() };
        let call = self.groups.join(request(message, TIMEOUT));
        let Some(joined) = self.actor.call(&format!("join {group}"), TIMEOUT, call).await else {
            return;
        };
        let member = joined.member.unwrap_or_default().id;
        self.actor.note(&format!("joined {group} member={member} for {ttl_ms} ms"));
        let end = tokio::time::Instant::now() + stay;
        while tokio::time::Instant::now() < end {
            pace(POLL).await;
            self.read_self(group, member, 0).await;
            if self.actor.rng.below(3) == 0 {
                let message = v1::RenewRequest { group: group.to_owned(), member, ..Default::default() };
                let call = self.groups.renew(request(message, TIMEOUT));
                if self.actor.call(&format!("renew {member}"), TIMEOUT, call).await.is_none() {
                    return;
                }
            }
        }
        // Otherwise the member vanishes, and its claim lasts until the guarantee expires.
        if self.actor.rng.below(2) == 0 {
            self.end_claims(group, member);
            self.leave(group, member).await;
        }
    }

    /// Reads the state of a member that has released all terms up to `released_term`, and records a claim if it leads.
    /// The claim starts when the response arrives, but its validity counts from before the request.
    async fn read_self(&mut self, group: &str, member: u64, released_term: u64) {
        let requested_ms = self.actor.now_ms();
        let message = v1::SelfRequest { group: group.to_owned(), ..Default::default() };
        let call = self.groups.self_(request(message, TIMEOUT));
        let Some(now) = self.actor.call("self", TIMEOUT, call).await else { return };
        let Some(state) = now.members.iter().find(|state| state.member == member) else { return };
        self.actor.observations().sessions.record_state(group, member, state.session(), requested_ms);
        let v1::SelfState { leads, term, valid_ms, .. } = *state;
        if !leads || term <= released_term {
            return self.end_claims(group, member);
        }
        let (from_ms, until_ms) = (self.actor.now_ms(), requested_ms + valid_ms);
        let claim = LeaderClaim { group: group.to_owned(), member, term, from_ms, until_ms };
        self.actor.note(&format!("leads {group} member={member} term={term} for {valid_ms} ms"));
        self.actor.observations().claims.push(claim);
        if self.actor.rng.below(4) == 0 {
            let fence = v1::Fence { group: group.to_owned(), token: term, ..v1::Fence::default() };
            fences::write_later(&self.actor, self.maps.clone(), format!("group {group}"), fence);
        }
    }

    /// Ends a member's claims, because it has lost or is releasing the leadership.
    fn end_claims(&self, group: &str, member: u64) {
        let now_ms = self.actor.now_ms();
        for claim in &mut self.actor.observations().claims {
            if claim.group == group && claim.member == member {
                claim.until_ms = claim.until_ms.min(now_ms);
            }
        }
    }

    fn release(&self, group: &str, member: u64, term: u64) {
        self.end_claims(group, member);
        let message = v1::ReleaseRequest { group: group.to_owned(), term, ..Default::default() };
        let (mut groups, actor) = (self.groups.clone(), self.actor.clone());
        tokio::spawn(async move {
            let what = format!("release {} term={term}", message.group);
            actor.call(&what, TIMEOUT, groups.release(request(message, TIMEOUT))).await;
        });
    }

    fn step_down(&self, group: &str, if_term: u64) {
        let message = v1::StepDownRequest {
            group: group.to_owned(),
            if_term: (if_term != 0).then_some(if_term),
            ..Default::default()
        };
        let (mut groups, actor) = (self.groups.clone(), self.actor.clone());
        tokio::spawn(async move {
            let what = format!("step down {} term={if_term}", message.group);
            actor.call(&what, TIMEOUT, groups.step_down(request(message, TIMEOUT))).await;
        });
    }

    /// Sometimes promotes or evicts another member, or withdraws its candidacy for a short time.
    fn interfere(&self, group: &str, event: &Event) {
        let (member, declines) = match event {
            Event::Joined(member) => (member.id, !member.candidate),
            Event::Updated(member) => (member.id, !member.candidate),
            _ => return,
        };
        let (group, reason) = (group.to_owned(), "meddled".to_owned());
        let (mut groups, actor) = (self.groups.clone(), self.actor.clone());
        let partition_group = String::new();
        match (declines, self.actor.rng.below(24)) {
            (true, 0..12) | (false, 0) => {
                let message = v1::SetCandidateRequest { group, partition_group, member, candidate: declines };
                tokio::spawn(async move {
                    let what = format!("candidate {member} {declines}");
                    actor.call(&what, TIMEOUT, groups.set_candidate(request(message, TIMEOUT))).await;
                });
            }
            (_, 20 | 21) => {
                let message = v1::PromoteRequest { group, partition_group, member, reason };
                tokio::spawn(async move {
                    actor.call(&format!("promote {member}"), TIMEOUT, groups.promote(request(message, TIMEOUT))).await;
                });
            }
            (_, 22) => {
                let message = v1::EvictRequest { group, partition_group, member, reason };
                tokio::spawn(async move {
                    actor.call(&format!("evict {member}"), TIMEOUT, groups.evict(request(message, TIMEOUT))).await;
                });
            }
            _ => {}
        }
    }

    async fn leave(&mut self, group: &str, member: u64) {
        let message = v1::LeaveRequest { group: group.to_owned(), member, ..Default::default() };
        let call = self.groups.leave(request(message, TIMEOUT));
        self.actor.call(&format!("leave {group} member={member}"), TIMEOUT, call).await;
    }
}
