//! `coterie lead` and `coterie probe`.

use coterie_conformance::{eventually, run};

use crate::shell::Shell;
use crate::{is_running, kill};

#[test]
fn no_daemon_outlives_its_lead_whatever_the_signal() {
    run(async {
        let shell = Shell::new(1).await;
        let line = r#"coterie lead g -- sh -c "echo \$PPID; setsid sh -c 'echo \$\$; exec sleep 600' & wait""#;
        for (signal, status) in [("-HUP", Some(129)), ("-INT", Some(130)), ("-QUIT", Some(131)), ("-KILL", None)] {
            let mut lead = shell.spawn(line);
            let (_, daemon) = (lead.line().await, lead.line().await.parse().expect("a pid"));
            lead.signal(signal);
            assert_eq!(lead.status().await, status);
            assert!(status.is_none() || !is_running(daemon), "{signal}");
            eventually("it is gone", || async { if is_running(daemon) { Err(signal.into()) } else { Ok(()) } }).await;
        }
        let mut lead = shell.spawn(line);
        let (supervisor, daemon) = (lead.line().await, lead.line().await.parse().expect("a pid"));
        kill("-KILL", supervisor);
        assert_eq!(lead.status().await, Some(137));
        assert!(!is_running(daemon));
    });
}

#[test]
fn a_command_handles_its_signals_and_keeps_its_exit_status() {
    run(async {
        let shell = Shell::new(1).await;
        let script = "trap 'echo reloaded' USR1; trap 'exit 3' TERM; echo started; while :; do sleep 0.05; done";
        let mut lead = shell.spawn(&format!("nohup coterie lead g sh -c \"{script}\""));
        lead.wait_for("started").await;
        for ignored in ["-HUP", "-TSTP"] {
            lead.signal(ignored);
            lead.signal("-USR1");
            lead.wait_for("reloaded").await;
        }
        lead.signal("-TERM");
        assert_eq!(lead.status().await, Some(3));

        let mut deaf = shell.spawn(r#"coterie lead g --grace 50ms -- sh -c "trap '' TERM; echo started; sleep 600""#);
        deaf.wait_for("started").await;
        deaf.signal("-TERM");
        assert_eq!(deaf.status().await, Some(137));
    });
}

/// A pager that reads the terminal stops its whole pipeline. Only a running `lead` forwards SIGUSR1.
#[test]
fn a_lead_that_is_stopped_while_its_command_has_the_terminal_continues() {
    run(async {
        let shell = Shell::new(1).await;
        let script = r#"trap "exit 0" USR1; read a; lead=$(ps -o ppid= -p $PPID); kill -STOP $lead; kill -USR1 $lead"#;
        shell.exits(0, &format!("echo '{script}; while :; do sleep 0.05; done' > stop")).await;
        let mut terminal = shell.spawn("script -qec 'coterie lead g -- sh stop; echo status $?' /dev/null");
        terminal.send("1\n").await;
        terminal.wait_for("status 0").await;
    });
}

#[test]
fn a_command_reads_from_the_terminal_and_gives_it_back() {
    run(async {
        let shell = Shell::new(1).await;
        shell.exits(0, "echo 'read a; echo got $a; read a; echo got $a' > ask").await;
        for command in ["sh ask", "timeout 600 sh ask"] {
            let mut terminal =
                shell.spawn(&format!("script -qec 'coterie lead g -- {command}; read b; echo after $b' /dev/null"));
            for (keys, answer) in [("1\n", "got 1"), ("\x1a", "not suspended"), ("2\n", "got 2"), ("3\n", "after 3")] {
                terminal.send(keys).await;
                terminal.wait_for(answer).await;
            }
            assert_eq!(terminal.status().await, Some(0));
        }
    });
}

#[test]
fn a_program_that_cannot_start_is_reported_without_waiting() {
    run(async {
        let shell = Shell::new(1).await;
        let _leader = shell.client.group("g").join(Default::default()).await.expect("join");
        shell.exits(0, r"touch plain; printf '#!/bin/sh\r\n' > crlf; chmod +x crlf").await;
        for (arguments, status, hint) in [
            ("g -- missing", 127, "PATH"),
            ("g -- ./missing", 127, "./missing"),
            ("g -- ./plain", 126, "chmod"),
            ("g -- ./crlf", 127, r"/bin/sh\r"),
            ("-- env true", 1, "group is missing"),
            ("g --no-wiat -- true", 2, "--no-wait"),
        ] {
            let message = shell.exits(status, &format!("coterie lead {arguments} 2>&1")).await;
            assert!(message.contains(hint), "{message}");
        }
    });
}

#[test]
fn no_wait_skips_while_another_member_leads() {
    run(async {
        let shell = Shell::new(1).await;
        let mut first = shell.spawn("coterie lead g --no-wait -- sh -c 'echo started; sleep 600'");
        first.wait_for("started").await;
        assert_eq!(shell.exits(0, "coterie lead g --no-wait -- echo ran").await, "");
        shell.exits(9, "coterie lead g --no-wait --skip-status 9 -- true").await;
        shell.exits(0, "coterie group g --evict member-1").await;
        assert_eq!(first.status().await, Some(75));
        assert_eq!(shell.exits(0, "coterie lead g --no-wait -- echo ran").await, "ran");
    });
}

#[test]
fn a_due_run_finishes_once() {
    run(async {
        let shell = Shell::new(1).await;
        for (due, runs) in [
            ("--once mon", "mon"),
            ("--once tue -n", "tue"),
            ("--once mon", ""),
            ("--once-per 99999d", "1970-01-01T00:00:00Z"),
        ] {
            let line = format!("for i in 1 2 3 4; do coterie lead g {due} -- printenv COTERIE_RUN & done; wait");
            assert_eq!(shell.exits(0, &line).await, runs);
        }
        shell.exits(137, "coterie lead g --once wed -- sh -c 'kill -9 $$'").await;
        let mut interrupted = shell.spawn("coterie lead g --once wed -- sh -c 'echo started; sleep 600'");
        interrupted.wait_for("started").await;
        let standby = shell.spawn("coterie lead g --once wed -- sh -c 'exit 7'");
        shell.wait_for_members("g", 2).await;
        interrupted.signal("-TERM");
        assert_eq!(standby.status().await, Some(7));
        assert_eq!(shell.exits(7, "coterie lead g --once wed -- echo ran").await, "");
        for runs in ["ran", ""] {
            assert_eq!(shell.exits(0, "coterie lead g --once wed --retry-failed -- echo ran").await, runs);
        }
    });
}

#[test]
fn probes_pass_while_waiting_and_check_the_command_while_it_runs() {
    run(async {
        let shell = Shell::new(1).await;
        let coterie = "env COTERIE_LEAD_SOCKET=lead.sock coterie";
        let probe = async |status, check: &str| shell.exits(status, &format!("{coterie} probe {check}")).await;
        // The sidecar stands in for the application's servers.
        let port = shell.client.endpoint().rsplit_once(':').expect("a port").1;
        // The second lead finds the socket of the first, as after the restart of a container.
        for group in ["first", "second"] {
            let leader = shell.client.group(group).join(Default::default()).await.expect("join");
            let mut lead = shell.spawn(&format!("{coterie} lead {group} -- sh -c 'echo started; sleep 600'"));
            shell.wait_for_members(group, 2).await;
            assert_eq!(probe(0, "-- false").await, "waiting");
            leader.leave().await.expect("leave");
            lead.wait_for("started").await;
            probe(1, "-- false").await;
            assert_eq!(probe(0, "--start-period=600 -- false").await, "starting");
            assert_eq!(probe(0, "--timeout=30 -- true").await, "healthy");
            lead.signal("-KILL");
            lead.status().await;
            probe(1, "--start-period=600 -- false").await;
        }
        probe(1, "--timeout=50ms -- sleep 600").await;
        for (status, check) in [
            (0, "--tcp"),
            (0, "--grpc"),
            (1, "--service=missing --grpc"),
            (0, "--path=/v1/status --http"),
            (1, "--path=/missing --http"),
            (1, "--path=/v1/status '--header=host: shop.example' --http"),
        ] {
            probe(status, &format!("--timeout=30 {check}={port}")).await;
        }
    });
}

#[test]
fn a_script_without_an_interpreter_line_runs_with_its_arguments_unchanged() {
    run(async {
        let shell = Shell::new(1).await;
        shell.exits(0, r#"echo 'test "$1" = "a; b" && exit 7' > bare; chmod +x bare"#).await;
        shell.exits(7, "coterie lead g -- ./bare 'a; b'").await;
    });
}
