//! The chaos scenario with fixed seeds, including some that have found bugs.

mod common;

use common::{passed, repeated, simulate};
use coterie_mutants::Mutant;
use coterie_sim::expected;

#[test]
fn s113_map_histories_are_linearizable_and_replicas_agree_under_faults() {
    for seed in ["1", "2", "3", "49", "64", "120", "1036"] {
        let run = passed(&[seed]);
        let faults = run.trace.lines().filter(|line| line.contains(" FAULT ")).count();
        assert!(faults >= 5, "seed {seed}: {faults} faults");
        let answered = run.stderr.split_whitespace().nth(2).and_then(|word| word.parse::<u32>().ok());
        assert!(answered.is_some_and(|answered| answered >= 50), "{}", run.stderr);
    }
}

#[test]
fn the_same_seed_gives_the_same_chaos() {
    repeated(&["4", "--clients"]);
}

#[test]
fn rights_that_change_under_faults_break_no_guarantee_and_the_run_repeats() {
    // This seed withdraws the rights of the lock's holder for longer than a session timeout.
    let trace = repeated(&["2", "--tenants"]);
    let has = |trace: &str, host, what| trace.lines().any(|line| line.contains(host) && line.contains(what));
    let (under_faults, healed) = trace.split_once("HEALED").expect("the faults end");
    for host in ["client-1", "client-2"] {
        assert!(has(under_faults, host, "probe denied"), "{host} never lost its rights");
        assert!(has(healed, host, "probe served"), "{host} did not get its rights back");
    }
    assert!(has(&trace, "client-3", "probe served Get") && has(&trace, "client-3", "probe denied Drop"));
    assert!(trace.matches("holds kept-by-tenants").count() > 1, "no tenant lost its lock");
}

#[test]
fn s113_chaos_on_disks_that_do_not_flush_is_noticed() {
    for seed in ["1", "2"] {
        let run = simulate(&[seed, "--without-flush"]);
        assert!(!run.passed, "seed {seed}: a flush that does nothing went unnoticed");
        assert!(run.stderr.contains("this member's data cannot be trusted"), "seed {seed}: {}", run.stderr);
    }
}

#[test]
fn a_seeded_bug_is_detected_by_its_expected_check() {
    for (seed, mutant) in [("1", Mutant::LoseEvent), ("1", Mutant::ReuseTerm), ("2", Mutant::SkipFence)] {
        let run = simulate(&[seed, "--mutant", &format!("{mutant:?}")]);
        assert!(!run.passed && expected::is_found_by(mutant, &run.stderr), "{mutant:?}: {}", run.stderr);
    }
}
