//! A shell that is connected to one cluster.

use std::path::Path;

use coterie_cli::local::LocalCluster;
use coterie_conformance::eventually;

use crate::shell::{exits, sh};

/// A user's shell in a directory, with one cluster's addresses. `$API` is the URL of its `/v1`.
pub(crate) struct Terminal<'a>(pub(crate) &'a LocalCluster, pub(crate) &'a Path);

impl Terminal<'_> {
    /// Asserts the exit status, and returns both outputs.
    pub(crate) async fn exits(&self, status: i32, line: &str) -> String {
        let (Self(cluster, directory), mut command) = (self, sh(&format!("exec 2>&1; {line}")));
        command
            .current_dir(directory)
            .env("COTERIE_ENDPOINT", cluster.endpoint(0))
            .env("API", cluster.endpoint(0) + "/v1");
        command
            .env("COTERIE_ADMIN_MEMBER", cluster.access(0).member)
            .env("COTERIE_ADMIN_IDENTITY", cluster.access(0).identity);
        exits(command, status).await
    }

    pub(crate) async fn prints(&self, status: i32, line: &str, expected: &str) {
        let output = self.exits(status, line).await;
        assert!(output.contains(expected), "{line}: expected {expected:?} in\n{output}");
    }

    /// Returns the first line of a stream of events that matches a pattern.
    pub(crate) async fn event(&self, path: &str, pattern: &str) -> String {
        let curl = format!("rm -f events; mkfifo events; curl -sN \"$API/{path}\" >events &");
        self.exits(0, &format!("{curl} grep -m1 '{pattern}' events; kill $! 2>/dev/null || true")).await
    }

    pub(crate) async fn term(&self) -> u64 {
        self.exits(0, "coterie lead g -- printenv COTERIE_TERM 2>/dev/null").await.parse().expect("a term")
    }

    /// Starts a member with further flags.
    pub(crate) async fn spawn(&self, index: usize, flags: &str) {
        let wrapper = format!("#!/bin/sh\nexec \"{}\" \"$@\" {flags}", self.0.sidecar().display());
        self.exits(0, &format!("echo '{wrapper}' >sidecar-{index} && chmod +x sidecar-{index}")).await;
        self.0.spawn_with(index, &self.1.join(format!("sidecar-{index}"))).expect("start");
    }

    /// Waits until a member gives this reason for being unready.
    pub(crate) async fn wait_unready(&self, index: usize, expected: &str) {
        let probe = format!("curl -s 127.0.0.1:{}/readyz || true", self.0.member(index).health_port);
        eventually("the member says what it waits for", || async {
            let reason = self.exits(0, &probe).await;
            if reason.contains(expected) { Ok(()) } else { Err(reason) }
        })
        .await;
    }
}
