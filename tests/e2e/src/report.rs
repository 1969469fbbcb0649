//! Prints the list of scenarios and the table of results.

use std::time::Duration;

use crate::scenarios::{SCENARIOS, Scenario};

/// The result of a scenario.
pub(crate) enum Outcome {
    Passed,
    /// The scenario failed with this error.
    Failed(String),
    /// The scenario cannot run on this cluster, for this reason.
    Skipped(&'static str),
}

impl Outcome {
    /// Returns the word for the table.
    pub(crate) fn word(&self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed(_) => "FAILED",
            Self::Skipped(_) => "skipped",
        }
    }
}

/// One line of the table.
pub(crate) struct Row {
    pub(crate) scenario: &'static Scenario,
    pub(crate) outcome: Outcome,
    /// The duration, including cleanup.
    pub(crate) duration: Duration,
    /// The scenario's measurements.
    pub(crate) measurements: Vec<String>,
}

/// Prints every scenario with its expected time.
pub(crate) fn list() {
    println!("{:<40} {:<5} {:<6} {:>8}  summary", "scenario", "set", "runs", "expected");
    for scenario in SCENARIOS {
        let set = if scenario.core { "core" } else { "all" };
        let runs = if scenario.shared { "shared" } else { "alone" };
        println!("{:<40} {set:<5} {runs:<6} {:>6} s  {}", scenario.name, scenario.expected_s, scenario.summary);
    }
    let sum = |core: bool| SCENARIOS.iter().filter(|s| s.core || !core).map(|s| s.expected_s).sum::<u64>();
    println!("core: {} s, all: {} s", sum(true), sum(false));
}

/// Prints the table with measurements and failures, and the summary line.
pub(crate) fn table(rows: &[Row], duration: Duration) {
    println!("\n{:<40} {:<8} {:>8} {:>9}", "scenario", "result", "seconds", "expected");
    for row in rows {
        println!(
            "{:<40} {:<8} {:>8.1} {:>9}",
            row.scenario.name,
            row.outcome.word(),
            row.duration.as_secs_f64(),
            row.scenario.expected_s
        );
        for note in &row.measurements {
            println!("    {note}");
        }
        if let Outcome::Skipped(reason) = &row.outcome {
            println!("    {reason}");
        }
    }
    // Failures come last, because the end of a log is what people see.
    for row in rows {
        if let Outcome::Failed(reason) = &row.outcome {
            println!("\n{} FAILED: {}", row.scenario.name, reason.lines().next().unwrap_or_default());
        }
    }
    let count = |word: &str| rows.iter().filter(|row| row.outcome.word() == word).count();
    let skipped = match count("skipped") {
        0 => String::new(),
        n => format!(", {n} skipped"),
    };
    println!("\ntook {:.0} s", duration.as_secs_f64());
    println!("{} passed, {} failed{skipped}", count("passed"), count("FAILED"));
}
