//! These tests run `coterie` and `coterie-sidecar` from an installation directory outside the checkout.

use std::fs;
use std::path::PathBuf;

use coterie_conformance::run;
use tempfile::TempDir;
use tokio::process::Command;

use crate::shell::{Job, exits, sh};

/// The programs as krew installs them. Commands run in its directory, and PATH has only `bin` and the system's tools.
///
/// ```text
/// store/{coterie,coterie-sidecar}
/// bin/kubectl-coterie -> ../store/coterie
/// ```
pub(crate) struct Installation {
    directory: TempDir,
    temporary: TempDir,
}

impl Installation {
    pub(crate) fn new() -> Self {
        let program = crate::program();
        // Hard links need one file system. The name needs quotes in a shell.
        let mut builder = tempfile::Builder::new();
        let directory = builder.prefix("user's ").tempdir_in(program.with_file_name("")).expect("a directory");
        let (store, bin) = (directory.path().join("store"), directory.path().join("bin"));
        fs::create_dir(&store).and(fs::create_dir(&bin)).expect("create directories");
        for name in ["coterie", "coterie-sidecar"] {
            fs::hard_link(program.with_file_name(name), store.join(name)).expect("link a program");
        }
        std::os::unix::fs::symlink("../store/coterie", bin.join("kubectl-coterie")).expect("link the plugin");
        Self { directory, temporary: tempfile::tempdir().expect("a directory") }
    }

    /// Returns the TMPDIR of its commands.
    pub(crate) fn temporary(&self) -> PathBuf {
        self.temporary.path().to_owned()
    }

    fn command(&self, line: &str) -> Command {
        let (mut command, directory) = (sh(line), self.directory.path());
        command.current_dir(directory).env("PATH", format!("{}/bin:/usr/bin:/bin", directory.display()));
        command.env("TMPDIR", self.temporary()).env_remove("COTERIE_SIDECAR");
        command
    }

    pub(crate) fn spawn(&self, line: &str) -> Job {
        Job::spawn(self.command(&format!("exec {line}")))
    }

    /// Asserts the exit status, and returns the standard output and the standard error.
    pub(crate) async fn exits(&self, status: i32, line: &str) -> String {
        exits(self.command(&format!("exec 2>&1; {line}")), status).await
    }

    /// Asserts that `up` and `demo` fail after `prefix`, with all these words.
    async fn cannot_start(&self, prefix: &str, options: &str, words: &[&str]) {
        for command in ["up --api-port 0", "demo"] {
            let message = self.exits(1, &format!("{prefix} bin/kubectl-coterie {command} {options}")).await;
            assert!(words.iter().all(|word| message.contains(word)), "{words:?} are not all in: {message}");
        }
    }
}

/// Returns the commands that `coterie up` suggests.
async fn suggestions(up: &mut Job) -> Vec<String> {
    let mut commands = Vec::new();
    loop {
        let line = up.line().await;
        if line.starts_with("ready") {
            return commands;
        }
        commands.extend(line.strip_prefix("try: ").map(str::to_owned));
    }
}

#[test]
fn the_commands_that_up_suggests_work_as_printed_in_any_directory() {
    run(async {
        let installation = Installation::new();
        for token in ["", "COTERIE_TOKEN='open sesame'"] {
            let mut up = installation.spawn(&format!("env {token} store/coterie up --members 1 --api-port 0"));
            let [status, lead] = &suggestions(&mut up).await[..] else { panic!("there are not two suggestions") };
            assert!(!status.contains("sesame"), "the token is not printed: {status}");
            let elsewhere = format!("set -a\n{token}\ncd /");
            let printed = installation.exits(0, &format!("{elsewhere}; {status}")).await;
            assert!(printed.contains(r#""state":"running""#), "{status}: {printed}");
            assert_eq!(installation.exits(0, &format!("{elsewhere}; {lead}")).await, "leading in term 1");
        }
    });
}

#[test]
fn the_plugin_finds_the_sidecar_behind_its_link_and_calls_itself_kubectl_coterie() {
    run(async {
        let installation = Installation::new();
        let mut up = installation.spawn("kubectl-coterie up --members 1 --api-port 0 --json");
        let ready = up.json().await;
        assert!(ready["try"][1].as_str().is_some_and(|line| line.starts_with("kubectl coterie lead ")), "{ready}");
        let help = installation.exits(0, "kubectl-coterie status --help").await;
        assert!(help.contains("Usage: kubectl coterie status"), "{help}");
        for (program, has_hint) in [("kubectl-coterie", true), ("store/coterie", false)] {
            let message = installation.exits(1, &format!("{program} status --endpoint ./none.sock")).await;
            assert_eq!(message.contains("kubectl port-forward"), has_hint, "{message}");
        }
    });
}

#[test]
fn the_plugin_asks_a_named_sidecar_unless_an_argument_selects_kubernetes() {
    run(async {
        let installation = Installation::new();
        let mut up = installation.spawn("kubectl-coterie up --members 1 --api-port 0 --json");
        // Without a kubectl in PATH, no command can reach the developer's Kubernetes.
        let plugin =
            format!("PATH=/nowhere COTERIE_ENDPOINT={} bin/kubectl-coterie", up.json().await["members"][0]["api"]);
        for (arguments, status, words) in [
            ("status", 0, "as seen by member-1"),
            ("status orders", 1, "needs `kubectl`"),
            ("status -n shop", 1, "needs `kubectl`"),
            ("--context staging status", 1, "needs `kubectl`"),
            ("check --endpoint ./none.sock", 2, "omit it"),
            ("-n shop groups", 2, "does not use Kubernetes"),
        ] {
            let output = installation.exits(status, &format!("{plugin} {arguments}")).await;
            assert!(output.contains(words), "{arguments}: {output}");
        }
    });
}

#[test]
fn a_missing_sidecar_is_reported_with_the_places_that_were_searched() {
    run(async {
        let installation = Installation::new();
        // The directory above the program is not searched.
        installation.exits(0, "mv store/coterie-sidecar .").await;
        let words = ["was not found", "/store", "PATH (/nowhere)", "release archive", "--sidecar"];
        installation.cannot_start("COTERIE_SIDECAR= PATH=/nowhere", "", &words).await;
        installation.cannot_start("COTERIE_SIDECAR=typo", "", &["COTERIE_SIDECAR names typo"]).await;
        installation.cannot_start("", "--sidecar store", &["--sidecar names store"]).await;
        for (variables, options) in [(r#"PATH="$PWD:$PATH""#, ""), ("", "--sidecar coterie-sidecar")] {
            let line = format!("env {variables} store/coterie up --members 1 --api-port 0 --json {options}");
            assert_eq!(installation.spawn(&line).json().await["event"], "ready");
        }
    });
}

#[test]
fn a_sidecar_that_cannot_run_is_reported_with_the_cause() {
    run(async {
        let installation = Installation::new();
        for (script, mode, cause) in [
            ("#!/bin/sh", "644", "chmod +x"),
            (r"\177ELF", "755", "not built for linux"),
            ("#!/nowhere/loader", "755", "loader or interpreter is missing"),
            (r"#!/bin/sh\necho GLIBC_9 not found >&2; exit 1", "755", "GLIBC_9 not found"),
            (r"#!/bin/sh\necho coterie 1.0", "755", "another program"),
        ] {
            installation.exits(0, &format!(r"printf '{script}\n' > broken; chmod {mode} broken")).await;
            installation.cannot_start("", "--sidecar broken", &["/broken", cause, "release archive"]).await;
        }
    });
}

#[test]
fn a_sidecar_of_another_version_runs_after_a_warning() {
    run(async {
        let installation = Installation::new();
        let script =
            r#"#!/bin/sh\n[ $1 = --version ] && exec echo coterie-sidecar 0.0.1\nexec store/coterie-sidecar "$@""#;
        installation.exits(0, &format!(r"printf '{script}\n' > other; chmod +x other")).await;
        let mut up = installation.spawn("store/coterie up --members 1 --api-port 0 --json --sidecar other 2>&1");
        let warning = up.line().await;
        let words = ["warning", "/other", "0.0.1", env!("CARGO_PKG_VERSION")];
        assert!(words.iter().all(|word| warning.contains(word)), "{warning}");
        assert_eq!(up.json().await["event"], "ready");
    });
}
