//! An example application that joins a group and works while it leads.
//!
//! It finds its sidecar through `COTERIE_SOCKET` or `COTERIE_ENDPOINT`, and prints one line per state change. With
//! `--http-port`, it serves `GET /healthz` and `GET /leader`. It shows the rules for a leader:
//!
//! - Work only while [`Member::guard`] returns a term, and use that term as a fencing token.
//! - When asked to release, stop working first and then release.
//! - When the session is lost, stop and join again as a new member.
//! - On SIGTERM, release leadership and leave.

mod http;

use std::time::Duration;

use anyhow::Context as _;
use clap::Parser;
use coterie_client::{Client, Error, JoinOptions, Member, Retry, SessionState, Term};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use http::LeaderStatus;

/// Joins a group and works while it leads.
#[derive(Parser, Debug)]
#[command(version)]
struct Args {
    /// The group to join.
    #[arg(long, env = "GROUP", default_value = "workers")]
    group: String,
    /// The name of this worker. Default: the host name.
    #[arg(long, env = "WORKER_NAME")]
    name: Option<String>,
    /// Serves GET /healthz and GET /leader on this port, on all addresses.
    #[arg(long, env = "HTTP_PORT")]
    http_port: Option<u16>,
}

/// How long to wait before joining again.
const REJOIN_DELAY: Duration = Duration::from_millis(500);

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let name = args.name.or_else(|| std::env::var("HOSTNAME").ok()).unwrap_or_else(|| "worker".to_owned());
    let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let leader_status = watch::Sender::new(LeaderStatus::default());
    if let Some(port) = args.http_port {
        http::serve(port, leader_status.subscribe()).await?;
    }
    let group = Client::from_env()?.group(args.group);
    let options = JoinOptions::default().metadata("name", &name);
    loop {
        let joined = tokio::select! {
            joined = group.join(options.clone()) => joined,
            _ = terminate.recv() => return Ok(()),
        };
        match joined {
            Ok(member) => {
                if work(&name, &member, &leader_status, &mut terminate).await == Next::Leave {
                    return leave(&name, member).await;
                }
            }
            Err(error) if is_permanent(&error) => return Err(error).context("join"),
            Err(error) => log(&name, &format!("cannot join yet: {error}")),
        }
        tokio::select! {
            () = tokio::time::sleep(REJOIN_DELAY) => {}
            _ = terminate.recv() => return Ok(()),
        }
    }
}

/// Returns whether a retry cannot succeed. A missing partition group is retried, because it may be created after the
/// application starts.
fn is_permanent(error: &Error) -> bool {
    let may_appear = matches!(error, Error::Refused(refusal) if refusal.code == "partition_group_unknown");
    error.retry() == Retry::Never && !may_appear
}

/// What to do when a membership ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    /// The process is shutting down.
    Leave,
    /// The membership was lost.
    JoinAgain,
}

async fn work(name: &str, member: &Member, status: &watch::Sender<LeaderStatus>, terminate: &mut Signal) -> Next {
    log(name, &format!("is member {} of {} on {}", member.id(), member.group().name(), member.info().sidecar));
    let mut leadership = member.leadership();
    let mut session = member.session();
    let mut working = None;
    loop {
        let now = *leadership.borrow_and_update();
        let leads = if now.releasing { None } else { member.guard() };
        status.send_replace(LeaderStatus { leads: leads.is_some(), term: now.term.0 });
        if working != leads {
            match leads {
                Some(term) => log(name, &format!("leads in term {term}")),
                None => log(name, &format!("follows in term {}", now.term)),
            }
            working = leads;
        }
        if now.releasing {
            // The work has stopped: `working` is `None`.
            log(name, &format!("releases term {}", now.term));
            release(name, member, now.term).await;
        }
        let state = *session.borrow_and_update();
        if state == SessionState::Lost {
            log(name, "lost its session");
            return Next::JoinAgain;
        }
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() { return Next::JoinAgain },
            changed = session.changed() => if changed.is_ok() { log(name, &format!("session {:?}", *session.borrow())) },
            _ = terminate.recv() => {
                status.send_replace(LeaderStatus { leads: false, term: now.term.0 });
                return Next::Leave;
            }
        }
    }
}

/// Releases leadership. If this fails, the release timeout ends the term.
async fn release(name: &str, member: &Member, term: Term) {
    if let Err(error) = member.release(term).await {
        log(name, &format!("release: {error}"));
    }
}

async fn leave(name: &str, member: Member) -> anyhow::Result<()> {
    if let Some(term) = member.guard() {
        log(name, &format!("releases term {term}"));
        release(name, &member, term).await;
    }
    member.leave().await.context("leave")?;
    log(name, "left");
    Ok(())
}

fn log(name: &str, what: &str) {
    println!("worker {name}: {what}");
}
