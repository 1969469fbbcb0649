"""Each check passes a sound history, and fails on a forged one."""

from dataclasses import replace

import pytest

from history import FaultWindow, Insert, around, longest_gap, lost_rows, needless_failovers, overlapping_primaries

BEFORE = Insert(row=1, node="a", timeline=1, sent=0, acknowledged=1)
AFTER = Insert(row=2, node="b", timeline=2, sent=10, acknowledged=11)
MEMBER_FAULT = FaultWindow("kill a member", start=2, end=9, may_fail_over=False)


def test_an_acknowledged_row_must_be_stored_and_another_may_be():
    assert not lost_rows([BEFORE, AFTER], {1, 2, 3})
    assert lost_rows([BEFORE, AFTER], {2, 3}) == [f"{BEFORE} is lost"]
    assert lost_rows([], set())


def test_a_former_primary_may_answer_late_but_takes_no_new_insert():
    assert not overlapping_primaries([BEFORE, AFTER, replace(BEFORE, row=3, sent=2, acknowledged=13)])
    assert overlapping_primaries([BEFORE, AFTER, replace(BEFORE, row=3, sent=12, acknowledged=13)])


def test_two_primaries_of_one_timeline_are_found():
    assert overlapping_primaries([BEFORE, replace(AFTER, timeline=1)])


@pytest.mark.parametrize("forged", [[BEFORE, AFTER], [BEFORE, replace(AFTER, node="a")], [BEFORE], [AFTER], []])
def test_the_primary_must_outlast_the_fault_of_a_member(forged):
    assert not needless_failovers([BEFORE, replace(AFTER, node="a", timeline=1)], [MEMBER_FAULT])
    assert not needless_failovers(forged, [replace(MEMBER_FAULT, may_fail_over=True)])
    assert needless_failovers(forged, [MEMBER_FAULT])


def test_a_gap_reaches_to_the_nearest_inserts_outside_its_window():
    assert longest_gap(around([replace(AFTER, acknowledged=99), AFTER, BEFORE], MEMBER_FAULT)) == 10
