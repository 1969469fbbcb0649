//! `coterie demo`, with nothing but the two programs.

use std::path::Path;

use coterie_conformance::harness::run_alone;
use coterie_conformance::{eventually, run};
use serde_json::Value;

use crate::installed::Installation;
use crate::kill;
use crate::shell::{Job, Shell};

/// Reads events up to the kill of a sidecar, after which the demo waits for 5 s.
async fn until_a_sidecar_is_killed(demo: &mut Job) -> Vec<Value> {
    let mut events: Vec<Value> = Vec::new();
    while !events.last().is_some_and(|event| event["event"] == "killed" && event["member"].is_string()) {
        events.push(demo.json().await);
    }
    events
}

/// Returns the processes that run one of the installation's programs or were started by one.
fn processes(installation: &Installation) -> Vec<String> {
    let mark = format!("TMPDIR={}", installation.temporary().display());
    let all = std::fs::read_dir("/proc").expect("list processes").flatten().map(|entry| entry.path());
    let read = |file: &Path| String::from_utf8_lossy(&std::fs::read(file).unwrap_or_default()).into_owned();
    let marked = all.filter(|process| read(&process.join("environ")).split('\0').any(|variable| variable == mark));
    marked.map(|process| read(&process.join("cmdline")).replace('\0', " ")).collect()
}

async fn nothing_is_left(installation: &Installation) {
    eventually("nothing is left", || async {
        let files = std::fs::read_dir(installation.temporary()).expect("list files").count();
        let left = processes(installation);
        if left.is_empty() && files == 0 { Ok(()) } else { Err(format!("{files} files, and {left:?}")) }
    })
    .await;
}

// It runs alone, because the demo bounds the time of a failover.
#[test]
fn the_demo_shows_three_leaders_with_rising_terms_beside_a_running_cluster() {
    run_alone(async {
        let (other, installation) = (Shell::new(1).await, Installation::new());
        let endpoint = other.client.endpoint();
        let output = installation.exits(0, &format!("COTERIE_ENDPOINT={endpoint} store/coterie demo")).await;
        let leaders = output.lines().filter_map(|line| {
            let (before, after) = line.split_once(" leads in term ")?;
            Some((before.rsplit(' ').next()?, after.split(' ').next()?.parse::<u64>().ok()?))
        });
        let [a, b, c] = leaders.collect::<Vec<_>>()[..] else { panic!("there are not three leaders:\n{output}") };
        assert!(a.0 != b.0 && b.0 != c.0 && a.0 != c.0 && a.1 < b.1 && b.1 < c.1, "{output}");
        assert!(other.client.groups().await.expect("the other cluster serves").is_empty());
        nothing_is_left(&installation).await;
    });
}

#[test]
fn the_demo_fails_if_a_leader_is_not_replaced() {
    run(async {
        let installation = Installation::new();
        let mut demo = installation.spawn("store/coterie demo --json 2>&1");
        let events = until_a_sidecar_is_killed(&mut demo).await;
        let members = events.iter().find_map(|event| event["members"].as_array()).expect("the members");
        let killed = &events.last().expect("the kill")["member"];
        for member in members.iter().filter(|member| member["name"] != *killed) {
            kill("-STOP", &member["pid"]);
        }
        demo.wait_for("was not replaced within 10s").await;
        assert_eq!(demo.status().await, Some(1));
        nothing_is_left(&installation).await;
    });
}

#[test]
fn an_interrupted_or_killed_demo_leaves_no_process_and_no_file() {
    run(async {
        for (signal, status) in [("-INT", Some(130)), ("-KILL", None)] {
            let installation = Installation::new();
            let mut demo = installation.spawn("store/coterie demo --json");
            until_a_sidecar_is_killed(&mut demo).await;
            let running = processes(&installation);
            assert!(running.iter().any(|process| process.contains(" lead workers ")), "{running:?}");
            demo.signal(signal);
            assert_eq!(demo.status().await, status);
            nothing_is_left(&installation).await;
        }
    });
}
