//! What the commands print, and what `coterie up` does when a member dies.

use coterie_client::Client;
use coterie_conformance::{eventually, run};
use serde_json::Value;

use crate::kill;
use crate::shell::Shell;

#[test]
fn a_killed_member_is_reported_and_restarted_with_its_data() {
    run(async {
        let mut shell = Shell::new(3).await;
        shell.client.map("kept").put("key", "value").await.expect("put");
        kill("-KILL", &shell.ready["members"][0]["pid"]);
        for expected in ["exited", "restarted"] {
            let event = shell.up.json().await;
            assert!(event["event"] == expected && event["member"] == "member-1", "{event}");
        }
        for member in shell.ready["members"].as_array().expect("a list") {
            let map = Client::connect(member["api"].as_str().expect("a URL")).expect("an endpoint").map("kept");
            let entry = eventually("it serves", || async { map.get("key").await.map_err(|error| error.to_string()) });
            assert_eq!(entry.await.expect("it is kept").value, "value");
        }
    });
}

#[test]
fn the_log_level_reaches_the_members_and_an_unknown_one_is_rejected() {
    run(async {
        let shell = Shell::new(1).await;
        for up in ["coterie up --log-level verbose", "COTERIE_LOG=verbose coterie up"] {
            let message = shell.exits(1, &format!("{up} --api-port 0 2>&1")).await;
            assert!(["COTERIE_LOG", "verbose", "debug"].iter().all(|word| message.contains(word)), "{message}");
        }
        let mut up = shell.spawn("coterie up --log-level DEBUG --members 1 --api-port 0 --json");
        shell.exits(0, &format!("grep -q DEBUG {}", up.json().await["members"][0]["log"])).await;
    });
}

#[test]
fn lists_show_what_the_http_api_shows() {
    run(async {
        let shell = Shell::new(1).await;
        let (client, group) = (&shell.client, shell.client.group("workers"));
        let _member = group.join(Default::default()).await.expect("join");
        let _task = group.queue("mail").submit("task").await.expect("submit");
        let _guard = client.lock("nightly").acquire().await.expect("acquire");
        client.map("settings").put("mode", "fast").await.expect("put");
        shell.exits(1, "coterie queues worker").await;
        shell.exits(0, "coterie queues workers --prefix none").await;
        for (kind, name) in [("groups", "workers"), ("maps", "settings"), ("locks", "nightly"), ("queues", "mail")] {
            let table = shell.exits(0, &format!("coterie {kind} --endpoint member-1/coterie.sock")).await;
            assert!(table.lines().nth(1).is_some_and(|row| row.starts_with(name)), "{table}");
            let listed: Value = shell.exits(0, &format!("coterie {kind} -o JSON")).await.parse().expect("JSON");
            let response = coterie_workloads::http::client()
                .get(format!("{}/v1/{kind}", client.endpoint()))
                .send()
                .await
                .expect("GET");
            let served: Value = response.json().await.expect("JSON");
            for (field, value) in listed[0].as_object().expect("an item") {
                assert!(field == "revision" || served[kind][0][field] == *value, "{field}: {listed} and {served}");
            }
            assert_eq!(shell.exits(0, &format!("coterie {kind} --prefix other --json")).await, "[]");
        }
        let mut watch = shell.spawn("coterie group workers --watch -o json");
        assert_eq!(watch.json().await["snapshot"]["name"], "workers");
        let second = group.join(Default::default()).await.expect("join");
        assert_eq!(watch.json().await["joined"]["id"], second.id().to_string());
    });
}

#[test]
fn the_documented_commands_run_and_print_json() {
    run(async {
        let shell = Shell::new(3).await;
        shell.client.group("workers").create(None).await.expect("create");
        shell.exits(0, r"printf '#!/bin/sh\necho {}\n' > backup.sh; chmod +x backup.sh").await;
        // The reference comes last, because its last example deletes the default partition group.
        let guide = include_str!("../../../../docs/guides/run-in-one-place.md");
        let reference = include_str!("../../../../docs/reference/cli.md");
        for line in guide.lines().chain(reference.lines()).filter_map(|line| line.trim().strip_prefix("$ coterie ")) {
            let output = shell.exits(0, &format!("coterie -o json {line}")).await;
            assert!(output.parse::<Value>().is_ok(), "{line}: {output}");
        }
    });
}
