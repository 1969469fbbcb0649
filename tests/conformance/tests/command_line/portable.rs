//! What the command line does on macOS, run on Linux: the portable forms of cli/src/system.rs, and a long TMPDIR.

use coterie_client::Client;
use coterie_conformance::{eventually, run};

use crate::installed::Installation;
use crate::shell::Shell;
use crate::{is_running, kill};

const PORTABLE: &str = "env COTERIE_TEST_PORTABLE=1";

#[test]
fn the_process_group_of_a_command_ends_with_its_lead_whatever_the_signal() {
    run(async {
        let shell = Shell::new(1).await;
        for (signal, status) in [("-HUP", Some(129)), ("-INT", Some(130)), ("-TERM", Some(143)), ("-KILL", None)] {
            let mut lead = shell.spawn(&format!("{PORTABLE} coterie lead g -- sh -c 'sleep 600 & echo $!; wait'"));
            let child = lead.line().await.parse().expect("a pid");
            lead.signal(signal);
            assert_eq!(lead.status().await, status);
            assert!(status.is_none() || !is_running(child), "{signal}");
            eventually("it is gone", || async { if is_running(child) { Err(signal.into()) } else { Ok(()) } }).await;
        }
    });
}

/// The help of `coterie lead` states this limit. The test also shows that the portable forms are in use.
#[test]
fn a_daemon_outlives_its_lead_and_does_not_keep_it_from_exiting() {
    run(async {
        let shell = Shell::new(1).await;
        let command = r#"sh -c "setsid sh -c 'echo \$\$; exec sleep 600' & wait""#;
        let mut lead = shell.spawn(&format!("{PORTABLE} coterie lead g -- {command}"));
        let daemon = lead.line().await.parse().expect("a pid");
        lead.signal("-TERM");
        assert_eq!(lead.status().await, Some(143));
        assert!(is_running(daemon));
        kill("-KILL", daemon);
    });
}

#[test]
fn a_lead_under_nohup_and_its_command_ignore_sighup() {
    run(async {
        let shell = Shell::new(1).await;
        let script =
            "trap 'echo reloaded' USR1; trap 'exit 3' TERM; kill -HUP $$; echo started; while :; do sleep 0.05; done";
        shell.exits(0, &format!("cat > script <<'END'\n{script}\nEND")).await;
        let mut lead = shell.spawn(&format!("{PORTABLE} nohup coterie lead g sh script"));
        lead.wait_for("started").await;
        lead.signal("-HUP");
        lead.signal("-USR1");
        lead.wait_for("reloaded").await;
        lead.signal("-TERM");
        assert_eq!(lead.status().await, Some(3));
    });
}

#[test]
fn a_command_reads_from_the_terminal_and_gives_it_back() {
    run(async {
        let shell = Shell::new(1).await;
        shell.exits(0, "echo 'read a; echo got $a' > ask").await;
        let line = format!("{PORTABLE} coterie lead g -- sh ask; read b; echo after $b");
        let mut terminal = shell.spawn(&format!("script -qec '{line}' /dev/null"));
        for (keys, answer) in [("1\n", "got 1"), ("2\n", "after 2")] {
            terminal.send(keys).await;
            terminal.wait_for(answer).await;
        }
        assert_eq!(terminal.status().await, Some(0));
    });
}

#[test]
fn a_local_cluster_has_its_sockets_under_a_tmpdir_that_is_too_long_for_them() {
    run(async {
        let installation = Installation::new();
        let long = installation.temporary().join("x".repeat(100));
        std::fs::create_dir(&long).expect("create a directory");
        let line = format!("env TMPDIR={} store/coterie up --members 1 --api-port 0 --json", long.display());
        let mut up = installation.spawn(&line);
        let socket = up.json().await["members"][0]["socket"].as_str().expect("a path").to_owned();

        let client = Client::connect(&format!("unix:{socket}")).expect("an endpoint");
        assert_eq!(client.status().await.expect("the socket answers").state, "running");
        assert_eq!(std::fs::read_dir(&long).expect("list the directory").count(), 0);
    });
}
