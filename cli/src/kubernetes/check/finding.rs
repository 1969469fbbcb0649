//! The results of checks, as text and JSON.

use std::fmt;

use serde_json::{Value, json};

use crate::escape;
use crate::kubernetes::object;

/// How a check ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Outcome {
    Ok,
    /// The check's input could not be read.
    Skipped,
    Warning,
    Failed,
}

/// The result of one check.
#[derive(Debug, serde::Serialize)]
pub(super) struct Finding {
    /// The check's name. Scripts rely on it.
    pub(super) id: &'static str,
    /// `NAMESPACE/NAME`, unless the check is about Kubernetes or the operator.
    cluster: Option<String>,
    pub(super) outcome: Outcome,
    pub(super) message: String,
    pub(super) fix: Option<String>,
}

impl Finding {
    pub(super) fn ok(id: &'static str, message: impl Into<String>) -> Self {
        Self { id, cluster: None, outcome: Outcome::Ok, message: message.into(), fix: None }
    }

    pub(super) fn problem(id: &'static str, outcome: Outcome, message: impl Into<String>, fix: &str) -> Self {
        Self { outcome, fix: Some(fix.to_owned()), ..Self::ok(id, message) }
    }

    /// Returns the result of a check that could not list this resource.
    pub(super) fn unlisted(id: &'static str, resource: &str, cause: &str) -> Self {
        Self::problem(id, Outcome::Skipped, cause, &format!("Repeat the check as a user who may list {resource}."))
    }
}

/// The results of all checks, in order.
pub(in crate::kubernetes) struct Checklist(Vec<Finding>);

impl Checklist {
    pub(super) fn new(findings: Vec<Finding>) -> Self {
        Self(findings)
    }

    pub(super) fn add(&mut self, cluster: &Value, findings: Vec<Finding>) {
        self.0.extend(findings.into_iter().map(|it| Finding { cluster: Some(object::full_name(cluster)), ..it }));
    }

    pub(super) fn passes(&self, is_strict: bool) -> bool {
        self.0.iter().all(|it| if is_strict { it.outcome == Outcome::Ok } else { it.outcome != Outcome::Failed })
    }

    pub(super) fn to_json(&self, is_strict: bool) -> Value {
        json!({"passed": self.passes(is_strict), "checks": self.0})
    }
}

impl fmt::Display for Checklist {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.0.iter().map(|finding| finding.id.len()).max().unwrap_or_default();
        for section in self.0.chunk_by(|a, b| a.cluster == b.cluster) {
            match &section[0].cluster {
                Some(name) => writeln!(f, "Cluster {name}")?,
                None => writeln!(f, "Kubernetes")?,
            }
            for Finding { id, outcome, message, fix, .. } in section {
                let label = match outcome {
                    Outcome::Ok => "ok",
                    Outcome::Skipped => "SKIP",
                    Outcome::Warning => "WARN",
                    Outcome::Failed => "FAIL",
                };
                writeln!(f, "  {label:4}  {id:width$}  {}", escape::line(message))?;
                if let Some(fix) = fix {
                    writeln!(f, "        {:width$}  fix: {fix}", "")?;
                }
            }
            writeln!(f)?;
        }
        let [ok, warned, skipped, failed] = [Outcome::Ok, Outcome::Warning, Outcome::Skipped, Outcome::Failed]
            .map(|outcome| self.0.iter().filter(|finding| finding.outcome == outcome).count());
        write!(f, "{ok} ok, {warned} warned, {skipped} skipped, {failed} failed")
    }
}
