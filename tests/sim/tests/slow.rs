//! Progress under conditions that last.

mod common;

use common::{repeated, simulate};

#[test]
fn raft_makes_progress_under_every_named_condition() {
    let run = simulate(&["--slow", "all"]);
    assert!(run.passed, "{}{}", run.trace, run.stderr);
}

#[test]
fn primary_backup_makes_progress_under_every_named_condition() {
    let run = simulate(&["--slow", "all", "--in-memory"]);
    assert!(run.passed, "{}{}", run.trace, run.stderr);
}

#[test]
fn a_run_with_slow_flushes_and_a_crash_repeats_exactly() {
    assert!(repeated(&["7", "--slow", "mild-crash"]).contains("CRASH"));
}

#[test]
fn no_voter_campaigns_against_a_distant_leader_that_it_has_just_elected() {
    for seed in 2..10 {
        let run = simulate(&[&seed.to_string(), "--slow", "links-crash"]);
        assert!(run.passed && run.stderr.contains("terms 1/"), "seed {seed}: {}", run.stderr);
    }
}
