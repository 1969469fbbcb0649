//! `coterie own`, `shards` and `send`.

use std::time::Duration;

use coterie_client::{GroupConfig, shard_of};
use coterie_conformance::{eventually, run};

use crate::shell::{Job, Shell};
use crate::{is_running, kill};

/// Logs its start and its end in the file of its shard.
const LOGGING: &str = r#"
log() { echo "$1 $COTERIE_SHARD_TOKEN" >> "$COTERIE_GROUP-$COTERIE_SHARD-of-$COTERIE_SHARDS"; }
trap "sleep 0.2; log stop; exit" TERM
trap "echo reloaded" USR1
log start; echo started
while :; do sleep 0.05; done"#;

#[test]
fn a_shards_command_has_exited_before_the_next_owner_starts_its_own() {
    run(async {
        let shell = Shell::new(1).await;
        let config = GroupConfig { release_timeout: Some(Duration::from_secs(60)), ..GroupConfig::default() };
        shell.client.group("g").create(Some(config)).await.expect("create");
        let line = format!("coterie own g --shards 2 --rebalance-delay 0 --grace 1m -- sh -c '{LOGGING}'");
        let mut first = shell.spawn(&line);
        first.wait_for("started").await;
        first.wait_for("started").await;

        let mut second = shell.spawn(&line);
        second.wait_for("started").await;
        second.signal("-USR1");
        second.wait_for("reloaded").await;
        first.signal("-TERM");
        assert_eq!(first.status().await, Some(0));
        second.wait_for("started").await;
        second.signal("-INT");
        assert_eq!(second.status().await, Some(0));

        for shard in 0..2 {
            let log = shell.exits(0, &format!("cat g-{shard}-of-2")).await;
            let (events, tokens): (Vec<_>, Vec<_>) = log.lines().filter_map(|line| line.split_once(' ')).unzip();
            let tokens: Vec<u64> = tokens.iter().map(|token| token.parse().expect("a token")).collect();
            assert_eq!(events, ["start", "stop", "start", "stop"], "{log}");
            assert!(tokens[1] < tokens[2], "{log}");
        }
    });
}

/// Reads the process IDs of a command's supervisor and daemon.
async fn processes(own: &mut Job) -> (u32, u32) {
    let line = own.line().await;
    let (supervisor, daemon) = line.split_once(' ').expect("two IDs");
    (supervisor.parse().expect("a pid"), daemon.parse().expect("a pid"))
}

#[test]
fn no_daemon_outlives_its_shard_its_supervisor_or_its_owner() {
    run(async {
        let shell = Shell::new(1).await;
        let script = r#"trap "" TERM; setsid sleep 600 & echo $PPID $!; wait"#;
        let mut own = shell.spawn(&format!("coterie own g --shards 2 -- sh -c '{script}'"));
        let ((supervisor, orphan), (_, other)) = (processes(&mut own).await, processes(&mut own).await);

        kill("-KILL", supervisor);
        let (_, restarted) = processes(&mut own).await;
        assert!(!is_running(orphan) && is_running(other));

        let group = shell.client.group("g");
        group.remove(group.members().await.expect("list")[0].id).await.expect("remove");
        let rejoined = [processes(&mut own).await.1, processes(&mut own).await.1];
        assert!(!is_running(restarted) && !is_running(other));

        own.signal("-KILL");
        let gone = || async { if rejoined.into_iter().any(is_running) { Err(String::new()) } else { Ok(()) } };
        eventually("the daemons are gone", gone).await;
    });
}

#[test]
fn a_failing_command_starts_again_and_wrong_arguments_are_refused() {
    run(async {
        let shell = Shell::new(1).await;
        let fails_twice = "echo >> runs; [ $(wc -l < runs) -gt 2 ] || exit 7; exec sleep 600";
        let mut own = shell.spawn(&format!("coterie own g --shards 3 --max-shards 1 -- sh -c '{fails_twice}' 2>&1"));
        for _ in 0..2 {
            own.wait_for("the command exited with status 7").await;
        }
        let listed = shell.exits(0, "coterie shards g").await;
        assert!(listed.starts_with("g: 3 shards, 2 unowned, rebalance delay 30s"), "{listed}");

        for (arguments, status, hint) in [
            ("own g --shards 4 -- true", 1, "exists_differently"),
            ("own g --shards 0 -- true", 2, "4096"),
            ("own g --shards 4097 -- true", 2, "4096"),
            ("own g --shards 3 --confirm-timeout 0 -- true", 2, "1s to 1h"),
            ("own g -- true", 2, "--shards"),
            ("own --shards 3 -- env true", 2, "<GROUP>"),
            ("own g --shards 3 -- missing", 127, "PATH"),
            ("shards other", 1, "group_unknown"),
            ("shards g --key ''", 1, "key"),
            ("send g chat hello", 2, "--key"),
        ] {
            let message = shell.exits(status, &format!("coterie {arguments} 2>&1")).await;
            assert!(message.contains(hint), "{arguments}: {message}");
        }
    });
}

#[test]
fn the_owner_of_a_key_is_watched_listed_and_sent_to() {
    run(async {
        let shell = Shell::new(1).await;
        let group = shell.client.group("g");
        group.create(None).await.expect("create");
        let mut watch = shell.spawn("coterie shards g --watch");
        watch.wait_for("g has no shards").await;

        let worker = group.own_shards(8, |_| std::future::pending()).metadata("url", "here");
        let worker = worker.receive("chat", |shard, message| async move {
            let reply = format!("{} {:?}", shard.index(), message.value());
            Ok(message.reply(reply).await?)
        });
        let worker = tokio::spawn(worker.run());
        watch.wait_for("shard 7 owned: ").await;

        let (shard, found) = (shard_of("ada", 8), shell.json("coterie shards g --key ada --json").await);
        assert!(found["owners"][0]["shard"] == shard && found["members"][0]["metadata"]["url"] == "here", "{found}");
        assert_eq!(shell.exits(0, "printf hi | coterie send g chat --key ada").await, format!(r#"{shard} b"hi""#));

        worker.abort();
        watch.wait_for("shard 7 unowned").await;
        group.delete().await.expect("delete");
        assert_eq!(watch.status().await, Some(0));
    });
}

#[test]
fn a_message_goes_to_a_member_or_the_leader() {
    run(async {
        let shell = Shell::new(1).await;
        let (group, mut members) = (shell.client.group("g"), Vec::new());
        for name in ["leader", "follower"] {
            let member = group.join(Default::default()).await.expect("join");
            let mut receiver = group.messages("who").receive(member.id());
            tokio::spawn(async move { receiver.next().await.expect("a message")?.reply(name).await });
            members.push(member);
        }
        shell.until("coterie send g who '' --leader | grep -x leader").await;
        shell.until(&format!("coterie send g who '' --member {} | grep -x follower", members[1].id())).await;
    });
}
