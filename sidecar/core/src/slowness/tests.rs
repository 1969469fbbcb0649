use super::MemberPart::{Cpu, Disk, Dns, Link};
use super::*;

const MEMBERS: [&str; 3] = ["a", "b", "c"];
/// The delay of a disk that does not flush.
const IDLE: u64 = 0;

/// For so many seconds, this part of the three members has these delays.
type Phase = (u64, MemberPart, [u64; 3]);

fn report(own: usize, part: MemberPart, delays_ms: [u64; 3]) -> MemberDelays {
    let delay = |of, member: usize| if of == part { delays_ms[member] } else { 1 };
    let peers = (0..3).filter(|peer| *peer != own);
    MemberDelays {
        flush_ms: Some(delay(Disk, own)).filter(|ms| *ms != IDLE),
        round_trips_ms: peers.map(|peer| (MEMBERS[peer].into(), delay(Link, own).max(delay(Link, peer)))).collect(),
        timer_lag_ms: delay(Cpu, own),
        lookup_ms: delay(Dns, own),
    }
}

/// Returns the detector after these phases, and the members that have led.
fn run(phases: &[Phase]) -> (SlownessDetector, String) {
    let (mut detector, mut leaders) = (SlownessDetector::default(), vec![MemberName::from("a")]);
    for &(seconds, part, delays_ms) in phases {
        let reports = (0..3).map(|own| (MEMBERS[own].into(), report(own, part, delays_ms))).collect();
        for _ in 0..2 * seconds {
            detector.observe(detector.now_ms + 500, &reports);
            leaders.extend(detector.successors(leaders.last().unwrap()).into_iter().next());
        }
    }
    (detector, leaders.iter().map(MemberName::as_str).collect())
}

#[test]
fn a_lasting_delay_is_named_and_only_an_outlier_loses_its_leadership() {
    let sparse_writes = [(2, Disk, [400, 1, 1]), (20, Disk, [IDLE; 3])].repeat(4);
    let intermittent = [(2, Link, [300, 1, 1]), (1, Link, [1; 3])].repeat(20);
    let rotating = [(40, Cpu, [90, 1, 1]), (40, Cpu, [1, 90, 1]), (40, Cpu, [1, 1, 90])].repeat(3);
    let cases: &[(&str, &[Phase], &str, &str)] = &[
        ("the leader's disk", &[(8, Disk, [400, 5, 5])], "a disk", "ab"),
        ("the leader's links", &[(8, Link, [250, 2, 2])], "a link", "ab"),
        ("a throttled leader", &[(8, Cpu, [70, 1, 1])], "a cpu", "ab"),
        ("lookups", &[(60, Dns, [1_200, 1, 1])], "a dns", "a"),
        ("a follower's links", &[(60, Link, [2, 250, 2])], "b link", "a"),
        ("two disks", &[(60, Disk, [400, 400, 5])], "a disk, b disk", "ac"),
        ("all disks", &[(60, Disk, [500, 300, 400])], "a disk, b disk, c disk", "a"),
        ("first in, last out", &[(3, Disk, [400, 1, 1]), (30, Disk, [400; 3]), (20, Disk, [400, 1, 1])], "a disk", "a"),
        ("a distant zone", &[(60, Link, [80, 1, 1])], "", "a"),
        ("a hiccup", &[(6, Disk, [3_000, 1, 1]), (1, Disk, [1; 3])], "", "a"),
        ("a hiccup before idleness", &[(3, Disk, [900, 1, 1]), (30, Disk, [IDLE; 3])], "", "a"),
        ("sparse writes", &sparse_writes, "a disk", "ab"),
        ("an intermittent delay", &intermittent, "a link", "ab"),
        ("a recovery", &[(60, Disk, [400, 1, 1]), (16, Disk, [1; 3])], "", "ab"),
        ("long idleness", &[(60, Disk, [400, 1, 1]), (60, Disk, [IDLE; 3])], "", "ab"),
        ("a delay that follows the leader", &rotating, "c cpu", "abc"),
    ];
    for &(case, phases, named, leaders) in cases {
        let (detector, led) = run(phases);
        let slow = Vec::from_iter(detector.slow_parts().map(|(member, part, _)| format!("{member} {}", part.label())));
        assert_eq!((slow.join(", ").as_str(), led.as_str()), (named, leaders), "{case}");
    }
}

#[test]
fn a_former_outlier_gets_no_leadership_for_ten_minutes() {
    let is_quarantined =
        |seconds| run(&[(900, Disk, [400, 1, 1]), (seconds, Disk, [1; 3])]).0.is_quarantined(&"a".into());
    assert_eq!([0, 600, 620].map(is_quarantined), [true, true, false]);
}

#[test]
fn a_member_that_does_not_report_is_neither_blamed_nor_a_successor() {
    let (mut detector, _) = run(&[(10, Disk, [400, 400, 1])]);
    detector.observe(detector.now_ms + 500, &[("a".into(), report(0, Disk, [400; 3]))].into());
    assert_eq!(Vec::from_iter(detector.slow_parts()), [(&MemberName::from("a"), Disk, 400)]);
    assert!(detector.successors(&"a".into()).is_empty());
}
