use super::*;

/// Builds a history in time order: `call` starts an operation, and `respond` completes it.
struct HistoryBuilder {
    operations: Vec<Operation>,
    now: u64,
}

impl HistoryBuilder {
    fn new() -> Self {
        Self { operations: Vec::new(), now: 0 }
    }

    fn call(mut self, client: &str, call: Call) -> Self {
        self.now += 1;
        let (client, key) = (client.to_owned(), "k".to_owned());
        self.operations.push(Operation { client, key, call, called: self.now, response: None });
        self
    }

    fn respond(mut self, client: &str, outcome: OperationOutcome) -> Self {
        self.now += 1;
        let is_open = |operation: &&mut Operation| operation.client == client && operation.response.is_none();
        let operation = self.operations.iter_mut().rev().find(is_open).expect("the client has an open call");
        operation.response = Some((self.now, outcome));
        self
    }

    /// Adds a call and its response.
    fn done(self, client: &str, call: Call, outcome: OperationOutcome) -> Self {
        self.call(client, call).respond(client, outcome)
    }

    fn is_linearizable(&self) -> bool {
        check(&self.operations).is_ok()
    }
}

const fn put(value: u64) -> Call {
    Call::Write(value, WriteCondition::Always)
}

const fn changed(revision: u64, previous: u64) -> OperationOutcome {
    OperationOutcome::Changed { revision, previous }
}

const fn holds(value: u64, revision: u64) -> OperationOutcome {
    OperationOutcome::Value(Some((value, revision)))
}

#[test]
fn a_sequential_history_is_linearizable() {
    let history = HistoryBuilder::new()
        .done("a", Call::Read, OperationOutcome::Value(None))
        .done("a", put(1), changed(10, 0))
        .done("b", Call::Read, holds(1, 10))
        .done("b", Call::Write(2, WriteCondition::IfRevision(10)), changed(11, 10))
        .done("a", Call::Write(3, WriteCondition::IfRevision(10)), OperationOutcome::Rejected)
        .done("a", Call::Delete(WriteCondition::Always), changed(12, 11))
        .done("a", Call::Delete(WriteCondition::IfRevision(11)), OperationOutcome::Rejected)
        .done("a", Call::Delete(WriteCondition::Always), changed(13, 0))
        .done("b", Call::Write(4, WriteCondition::IfAbsent), changed(14, 0));
    assert!(history.is_linearizable());
}

#[test]
fn a_read_that_is_stale_is_found() {
    let history = HistoryBuilder::new().done("a", put(1), changed(10, 0)).done("a", put(2), changed(11, 10)).done(
        "b",
        Call::Read,
        holds(1, 10),
    );
    assert!(!history.is_linearizable());
    let message = check(&history.operations).expect_err("the read is stale").to_string();
    assert!(
        message.starts_with("k is not linearizable: 2 operations in, nothing explains Read of b at 5"),
        "{message}"
    );
}

#[test]
fn a_write_that_was_acknowledged_and_is_gone_is_found() {
    let history =
        HistoryBuilder::new().done("a", put(1), changed(10, 0)).done("b", Call::Read, OperationOutcome::Value(None));
    assert!(!history.is_linearizable());
}

#[test]
fn overlapping_operations_take_any_single_order() {
    let started = || HistoryBuilder::new().call("a", put(1)).call("b", put(2));
    let both = |history: HistoryBuilder| history.respond("a", changed(10, 0)).respond("b", changed(11, 10));
    assert!(both(started()).done("c", Call::Read, holds(2, 11)).is_linearizable());
    assert!(!both(started()).done("c", Call::Read, holds(1, 10)).is_linearizable(), "the responses fix the order");
    let history = started().call("c", Call::Read).call("d", Call::Read);
    let history = history.respond("c", holds(2, 11)).respond("d", holds(1, 10));
    assert!(both(history).is_linearizable(), "a read may see a value that is about to be overwritten");
}

#[test]
fn an_unknown_write_takes_effect_at_any_time_or_never() {
    let lost = || HistoryBuilder::new().done("a", put(1), changed(10, 0)).call("b", put(2));
    assert!(lost().done("c", Call::Read, holds(1, 10)).is_linearizable());
    assert!(lost().done("c", Call::Read, holds(1, 10)).done("c", Call::Read, holds(2, 12)).is_linearizable());
    let back = lost().done("c", Call::Read, holds(2, 12)).done("c", Call::Read, holds(1, 10));
    assert!(!back.is_linearizable(), "an applied write cannot be undone");
    let before = HistoryBuilder::new().done("c", Call::Read, holds(2, 12)).call("b", put(2));
    assert!(!before.is_linearizable(), "nothing happens before it is called");
}

#[test]
fn a_write_applied_despite_a_failed_condition_is_found() {
    let history = HistoryBuilder::new().done("a", put(1), changed(10, 0)).done("a", put(2), changed(11, 10)).done(
        "b",
        Call::Write(3, WriteCondition::IfRevision(10)),
        changed(12, 11),
    );
    assert!(!history.is_linearizable());
    let history = HistoryBuilder::new().done("a", put(1), changed(10, 0)).done(
        "b",
        Call::Write(3, WriteCondition::IfAbsent),
        changed(12, 10),
    );
    assert!(!history.is_linearizable());
}

#[test]
fn a_condition_on_a_revision_overwritten_by_an_unknown_write_is_found() {
    let lost = || HistoryBuilder::new().done("a", put(1), changed(10, 0)).call("b", put(2));
    let overwritten = lost().done("c", Call::Write(3, WriteCondition::IfRevision(10)), OperationOutcome::Rejected);
    assert!(overwritten.is_linearizable());
    assert!(!overwritten.done("d", Call::Write(4, WriteCondition::IfRevision(10)), changed(12, 10)).is_linearizable());
    let other = lost().done("c", Call::Write(3, WriteCondition::IfRevision(10)), changed(12, 11));
    assert!(!other.is_linearizable(), "the previous revision differs from the condition");
    let there = HistoryBuilder::new().call("b", put(2)).done(
        "c",
        Call::Write(3, WriteCondition::IfAbsent),
        OperationOutcome::Rejected,
    );
    assert!(there.is_linearizable());
    assert!(!there.done("d", put(4), changed(12, 0)).is_linearizable(), "the register had a value");
}

#[test]
fn a_later_response_constrains_the_revision_of_an_unknown_write() {
    let lost = || HistoryBuilder::new().done("a", put(1), changed(10, 0)).call("b", put(2));
    assert!(lost().done("c", put(3), changed(12, 11)).is_linearizable());
    assert!(!lost().done("c", put(3), changed(12, 9)).is_linearizable(), "the lost write came after 10");
    assert!(!lost().done("c", put(3), changed(12, 13)).is_linearizable(), "the lost write came before 12");
    assert!(!lost().done("c", put(3), changed(12, 12)).is_linearizable(), "revision 12 belongs to another write");
    let two = || lost().call("e", put(4));
    assert!(two().done("c", put(3), changed(12, 11)).is_linearizable(), "one of the two came later, or never");
    let both = two().done("r", Call::Read, holds(2, 11)).done("c", put(3), changed(13, 12));
    assert!(both.is_linearizable());
    let none_between = two().done("r", Call::Read, holds(2, 11)).done("c", put(3), changed(12, 10));
    assert!(!none_between.is_linearizable(), "the value that was read must be the one overwritten");
}

#[test]
fn a_read_fixes_the_position_of_an_unknown_write() {
    let lost = || HistoryBuilder::new().done("a", put(1), changed(10, 0)).call("b", put(2));
    assert!(lost().done("c", Call::Read, holds(2, 11)).done("a", put(3), changed(12, 11)).is_linearizable());
    assert!(!lost().done("c", Call::Read, holds(2, 9)).is_linearizable(), "the lost write came after 10");
    let later = lost().done("c", Call::Read, holds(2, 13)).done("a", put(3), changed(12, 13));
    assert!(!later.is_linearizable(), "the lost write came before 12");
    let other = lost().done("c", Call::Read, holds(2, 11)).done("a", put(3), changed(13, 12));
    assert!(!other.is_linearizable(), "the read returned revision 11");
}

#[test]
fn an_unknown_delete_uses_a_revision_too() {
    let deleted =
        || HistoryBuilder::new().done("a", put(1), changed(10, 0)).call("b", Call::Delete(WriteCondition::Always));
    assert!(deleted().done("c", put(2), changed(12, 0)).is_linearizable());
    assert!(!deleted().done("c", put(2), changed(11, 0)).is_linearizable(), "no revision lies between 10 and 11");
    let nothing =
        HistoryBuilder::new().call("b", Call::Delete(WriteCondition::Always)).done("c", put(2), changed(1, 0));
    assert!(nothing.is_linearizable(), "the delete finds nothing, or comes later");
}

#[test]
fn a_failed_condition_excludes_a_revision_of_an_unknown_write() {
    let there = || {
        HistoryBuilder::new().call("b", put(2)).done(
            "c",
            Call::Write(3, WriteCondition::IfAbsent),
            OperationOutcome::Rejected,
        )
    };
    let rejected = |history: HistoryBuilder, at| {
        history.done("c", Call::Write(4, WriteCondition::IfRevision(at)), OperationOutcome::Rejected)
    };
    assert!(rejected(there(), 6).done("c", put(5), changed(7, 5)).is_linearizable());
    assert!(
        !rejected(there(), 5).done("c", put(5), changed(7, 5)).is_linearizable(),
        "the condition on revision 5 failed"
    );
    let all_below_3 = || rejected(rejected(there(), 1), 2);
    assert!(all_below_3().done("c", put(5), changed(4, 3)).is_linearizable());
    assert!(
        !all_below_3().call("d", put(6)).done("r", Call::Read, holds(6, 3)).is_linearizable(),
        "value 2 has revision 3"
    );
}

#[test]
fn an_unknown_conditional_write_comes_after_the_revision_that_it_names() {
    let lost = || HistoryBuilder::new().call("b", put(2)).call("c", Call::Write(3, WriteCondition::IfRevision(5)));
    assert!(lost().done("r", Call::Read, holds(3, 6)).is_linearizable());
    assert!(!lost().done("r", Call::Read, holds(3, 4)).is_linearizable(), "4 is before 5");
    let found = |at| lost().done("d", put(4), changed(8, at)).done("r", Call::Read, holds(4, 8));
    assert!(found(5).is_linearizable() && found(7).is_linearizable());
}

#[test]
fn falling_or_duplicate_revisions_are_found() {
    let history = HistoryBuilder::new().done("a", put(1), changed(10, 0)).done("a", put(2), changed(9, 10));
    assert!(!history.is_linearizable());
    let history = HistoryBuilder::new().done("a", put(1), changed(10, 0)).done("a", put(2), changed(10, 10));
    assert!(!history.is_linearizable());
}

#[test]
fn a_write_applied_twice_is_found() {
    let history = HistoryBuilder::new().done("a", put(1), changed(10, 0)).done("b", put(2), changed(11, 10)).done(
        "c",
        Call::Read,
        holds(1, 12),
    );
    let message = check(&history.operations).expect_err("the write was applied twice").to_string();
    assert!(message.contains("value 1 was written at revision 10 and at 12"), "{message}");
}

#[test]
fn many_overlapping_unknown_writes_are_searched_quickly() {
    let mut history = HistoryBuilder::new();
    for round in 0..5 {
        for client in ["a", "b", "c"] {
            history = history.call(client, put(1_000 * round + u64::from(client.as_bytes()[0])));
        }
        let value = 1_000 * round + u64::from(b'b');
        history = history.done("r", Call::Read, holds(value, round + 1));
    }
    assert!(history.is_linearizable());
    let history = history.done("r", Call::Read, holds(77, 99));
    assert!(!history.is_linearizable(), "no client wrote this value");
}

#[test]
fn many_unknown_writes_of_which_few_took_effect_are_decided() {
    let lost = || {
        let first = HistoryBuilder::new().done("a", put(1), changed(10, 0));
        (100..130).fold(first, |history, value| history.call("b", put(value))).done("r", Call::Read, holds(1, 10))
    };
    assert!(lost().is_linearizable());
    assert!(lost().done("r", Call::Read, holds(120, 50)).done("r", Call::Read, holds(110, 90)).is_linearizable());
}
