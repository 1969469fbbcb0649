//! An entry of the list of scenarios.

use anyhow::Result;

use crate::context::Context;

/// One scenario.
pub(crate) struct Scenario {
    /// The name, from which the namespace's name is derived.
    pub(crate) name: &'static str,
    /// What the scenario checks, in one line.
    pub(crate) summary: &'static str,
    /// Whether `make e2e` runs it.
    pub(crate) core: bool,
    /// Whether it may run beside other shared scenarios.
    pub(crate) shared: bool,
    /// The expected duration on two cores, in seconds.
    pub(crate) expected_s: u64,
    pub(crate) needs: Needs,
    pub(crate) run: fn(&Context<'_>) -> Result<()>,
}

impl Scenario {
    pub(super) const fn new(
        name: &'static str,
        run: fn(&Context<'_>) -> Result<()>,
        expected_s: u64,
        needs: Needs,
        summary: &'static str,
    ) -> Self {
        Self { name, summary, core: false, shared: false, expected_s, needs, run }
    }

    /// Adds the scenario to the core set.
    pub(super) const fn core(self) -> Self {
        Self { core: true, ..self }
    }

    /// Lets the scenario run beside others. docs/design/testing.md says which scenarios may.
    pub(super) const fn shared(self) -> Self {
        Self { shared: true, ..self }
    }
}

/// What a scenario requires of the Kubernetes cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    /// An installed operator.
    Operator,
    /// The operator, and nodes that can be killed, cut off and entered.
    Nodes,
    /// Also what only tests/kube has: routes from this machine to the pods, and an audit log.
    Local,
    /// Nothing: the scenario installs the operator.
    NoOperator,
}
