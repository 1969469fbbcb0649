//! Group members that use the Rust SDK and poll its leadership guard.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use coterie_client::{Client, JoinOptions, Member, Term};

use crate::call::pace;
use crate::checkers::leaders::LeaderClaim;
use crate::context::{Actor, ClientContext};
use crate::groups::GROUPS;

/// The interval between two polls of the guard.
const POLL: Duration = Duration::from_millis(3);

/// Starts one member for a sidecar.
pub(crate) fn start(context: &ClientContext, endpoint: &str) -> Result<()> {
    let actor = context.client("sdk");
    tokio::spawn(Sdk { actor, client: Client::connect(endpoint)? }.run());
    Ok(())
}

struct Sdk {
    actor: Arc<Actor>,
    client: Client,
}

impl Sdk {
    async fn run(self) {
        while !self.actor.observations().is_stopping {
            self.actor.rest(5, 300).await;
            let (group, stay) = (self.actor.rng.choose(&GROUPS), self.actor.rng.millis(200, 6_000));
            let options = match self.actor.rng.below(3) {
                0 => JoinOptions::default().lease(self.actor.rng.millis(1_000, 5_000)),
                _ => JoinOptions::default(),
            };
            match self.client.group(group).join(options).await {
                Ok(member) => self.stay_member(group, member, stay).await,
                Err(error) => self.actor.note(&format!("join {group}: {error}")),
            }
        }
    }

    /// Stays a member for the duration `stay`, and records a claim whenever the guard returns a term.
    async fn stay_member(&self, group: &str, member: Member, stay: Duration) {
        let id = member.id().0;
        self.actor.note(&format!("joined {group} member={id}"));
        let end_ms = self.actor.now_ms() + u64::try_from(stay.as_millis()).expect("short");
        let mut led: Option<(Term, usize)> = None;
        while self.actor.now_ms() < end_ms {
            // The guard holds at some moment during the call. So a claim starts after the first call and ends before
            // the last.
            let requested_ms = self.actor.now_ms();
            if let Some(term) = member.guard() {
                match led {
                    Some((in_term, claim)) if in_term == term => {
                        self.actor.observations().claims[claim].until_ms = requested_ms
                    }
                    _ => led = Some((term, self.start_claim(group, id, term))),
                }
            }
            if let Some((term, _)) = led.filter(|_| member.leadership().borrow().releasing) {
                let released = member.release(term).await;
                self.actor.note(&format!("released {group} term={} {released:?}", term.0));
            }
            pace(POLL).await;
        }
        self.actor.note(&format!("leaves {group} member={id}"));
        if self.actor.rng.below(2) == 0 {
            let left = member.leave().await;
            self.actor.note(&format!("left {group} member={id} {left:?}"));
        }
    }

    /// Records the start of a claim. Returns its index in the history.
    fn start_claim(&self, group: &str, member: u64, term: Term) -> usize {
        self.actor.note(&format!("leads {group} member={member} term={}", term.0));
        let (from_ms, group) = (self.actor.now_ms(), group.to_owned());
        let mut observations = self.actor.observations();
        observations.claims.push(LeaderClaim { group, member, term: term.0, from_ms, until_ms: from_ms });
        observations.claims.len() - 1
    }
}
