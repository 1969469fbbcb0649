//! `coterie lead`, `own`, `lock run` and `queue consume` when they are frozen, or their commands are stopped or fail.

use coterie_conformance::run;
use futures_util::future::join_all;

use crate::shell::{Job, Shell};
use crate::{is_running, kill};

/// Ignores SIGTERM, and reports its process ID and its token. `queue consume` takes standard output as the reply.
const WORK: &str = r#"sh -c 'trap "" TERM; echo "started $$ ${COTERIE_FENCE##*/}" >&2; exec sleep 600' 2>&1"#;

struct StartedCommand {
    pid: u32,
    token: u64,
}

async fn started(job: &mut Job) -> StartedCommand {
    loop {
        if let ["started", pid, token] = job.line().await.split(' ').collect::<Vec<_>>()[..] {
            return StartedCommand { pid: pid.parse().expect("a pid"), token: token.parse().expect("a token") };
        }
    }
}

async fn shell_with_task() -> Shell {
    let shell = Shell::new(1).await;
    shell.exits(0, "coterie group tasks --create && coterie queue submit tasks q work").await;
    shell
}

#[test]
fn the_command_of_a_frozen_parent_is_gone_before_its_successor_starts() {
    run(async {
        let shell = shell_with_task().await;
        let freeze = async |(parent, loss): (&str, &str)| {
            let line = format!("{parent} -- {WORK}");
            let mut frozen = shell.spawn(&line);
            let first = started(&mut frozen).await;
            frozen.signal("-STOP");

            let mut successor = shell.spawn(&line);
            let second = started(&mut successor).await;
            assert!(!is_running(first.pid) && second.token > first.token, "{parent}");
            if parent == "coterie lead leaders" {
                shell.exits(0, "coterie group leaders | grep 'suspended.*confirm'").await;
            }

            frozen.signal("-CONT");
            let mut logged = String::new();
            while !logged.contains(loss) {
                logged = frozen.line().await;
            }
            assert!(logged.contains("was blocked for"), "{logged}");

            drop(successor);
            match loss {
                "lock lost" => assert_eq!(frozen.status().await, Some(137)),
                _ => assert!(started(&mut frozen).await.token > second.token, "{parent}"),
            }
        };

        let parents = [
            ("coterie lead leaders", "leadership lost"),
            ("env COTERIE_TEST_PORTABLE=1 coterie lead portable", "leadership lost"),
            ("coterie own owners --shards 1", "shards lost"),
            ("coterie lock run l", "lock lost"),
            ("coterie queue consume tasks q", "task lost"),
        ];
        join_all(parents.into_iter().map(|parent| Box::pin(freeze(parent)))).await;
    });
}

#[test]
fn a_leader_that_wakes_within_its_confirm_timeout_starts_its_command_in_a_higher_term() {
    run(async {
        let shell = Shell::new(1).await;
        let mut lead = shell.spawn(&format!("coterie lead g --confirm-timeout 1h --once today -- {WORK}"));
        let first = started(&mut lead).await;
        lead.signal("-STOP");
        shell.until(&format!("! kill -0 {}", first.pid)).await;
        assert!(shell.client.group("g").leader().await.expect("read").is_some());

        lead.signal("-CONT");
        assert!(started(&mut lead).await.token > first.token);
    });
}

#[test]
fn a_stopped_command_is_killed_and_its_claim_moves() {
    run(async {
        let shell = shell_with_task().await;
        let stop = async |(parent, has_two): (&str, &str)| {
            let line = format!("coterie {parent} --confirm-timeout 4s -- {WORK}");
            let mut holder = shell.spawn(&line);
            let first = started(&mut holder).await;
            let mut successor = shell.spawn(&line);
            shell.until(has_two).await;

            // The supervisor is stopped too, so its parent must continue it.
            kill("-STOP", shell.exits(0, &format!("ps -o ppid= -p {}", first.pid)).await.trim());
            kill("-STOP", first.pid);
            holder.wait_for("stayed stopped").await;

            // Any consumer may get a failed task.
            let second = tokio::select! {
                second = started(&mut successor) => second,
                again = started(&mut holder), if parent.starts_with("queue") => again,
            };
            assert!(!is_running(first.pid) && second.token > first.token, "{parent}");
        };

        let parents = [
            ("lead leaders", "coterie group leaders --wait-for 2"),
            ("own owners --shards 1", "coterie group owners --wait-for 2"),
            ("lock run l", r#"coterie lock get l --json | grep '"waiting": 1'"#),
            ("queue consume tasks q", r#"coterie queue get tasks q --json | grep '"consumers": "2"'"#),
        ];
        join_all(parents.into_iter().map(|parent| Box::pin(stop(parent)))).await;
    });
}

#[test]
fn a_shard_whose_command_keeps_failing_moves_after_its_daemons_and_shows_its_error() {
    run(async {
        let shell = Shell::new(1).await;
        let script = r#"trap "" TERM; setsid sleep 600 & echo $! >> daemons; exit 7"#;
        let mut failing = shell.spawn(&format!("coterie own g --shards 1 --grace 200ms -- sh -c '{script}' 2>&1"));
        failing.wait_for("exited with status 7").await;

        let mut healthy = shell.spawn(&format!("coterie own g --shards 1 -- {WORK}"));
        started(&mut healthy).await;
        let daemons = shell.exits(0, "cat daemons").await;
        assert!(!daemons.lines().any(|daemon| is_running(daemon.parse().expect("a pid"))), "{daemons}");

        let error = "the command exited with status 7";
        assert_eq!(shell.json("coterie shards g --json").await["failures"][0]["error"], error);
        let listed = shell.exits(0, "coterie shards g").await;
        assert!(listed.starts_with("g: 1 shard, 1 failing") && listed.ends_with(error), "{listed}");
        let groups = shell.exits(0, "coterie groups").await;
        assert!(groups.contains("FAILING SHARDS") && groups.ends_with(" 1"), "{groups}");
        let status = shell.exits(0, "coterie status").await;
        assert!(status.contains("FAILING SHARDS") && status.ends_with(error), "{status}");
    });
}

#[test]
fn a_command_that_ignores_sigterm_is_killed_at_the_release_timeout_despite_a_longer_grace() {
    run(async {
        let shell = Shell::new(1).await;
        let evict = async |group: &str, parent: &str| {
            let mut holder = shell.spawn(&format!("coterie {parent} {group} --grace 1h -- {WORK}"));
            let first = started(&mut holder).await;
            let mut successor = shell.spawn(&format!("coterie {parent} {group} -- {WORK}"));
            shell.wait_for_members(group, 2).await;

            let group = shell.client.group(group);
            group.evict(group.members().await.expect("list")[0].id, "").await.expect("evict");
            assert!(started(&mut successor).await.token > first.token && !is_running(first.pid), "{parent}");
            holder.wait_for("the release timeout has passed").await;
        };
        tokio::join!(Box::pin(evict("leaders", "lead")), Box::pin(evict("owners", "own --shards 1")));
    });
}
