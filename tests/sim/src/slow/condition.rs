//! The conditions, as data: those with a name, and those that a seed draws.

use coterie_workloads::rng::SeededRng;

use crate::progress::Bulk;
use crate::slow_network::Dns;

/// The slowest flush, and the longest round trips, with which default settings must make progress.
const FLUSH_MS_MAX: u64 = 1_000;
const ROUND_TRIP_MS_MAX: u64 = 500;
const POD_ROUND_TRIP_MS_MAX: u64 = 1_000;
/// The period of throttling, as in Linux's CPU quotas.
pub(super) const THROTTLE_PERIOD_MS: u64 = 100;

pub(super) const LARGE_VALUE: Bulk = Bulk { writers: 1, value_bytes: 1_000 << 10, duration_ms: 0 };
pub(super) const BACKLOG: Bulk = Bulk { writers: 8, ..LARGE_VALUE };
pub(super) const OVERLOAD: Bulk = Bulk { writers: 500, value_bytes: 16 << 10, duration_ms: 10_000 };

/// What is slow until the end of a run, and what happens meanwhile.
#[derive(Clone, Copy, Debug)]
pub struct Condition {
    /// The members that the next four fields apply to.
    pub(super) slow: SlowMembers,
    pub(super) flush_ms: u64,
    /// To all other hosts.
    pub(super) round_trip_ms: u64,
    /// To the other members.
    pub(super) mbit: Option<u64>,
    /// How much of each throttling period the process is paused.
    pub(super) pause_ms: u64,
    /// The least round trip between a pod and any member.
    pub(super) pod_round_trip_ms: u64,
    pub(super) dns: Dns,
    pub(super) event: Option<Event>,
    /// Whether the node of the pod that leads the group is lost, at the time of the event.
    pub(super) pod_dies: bool,
}

/// Members, by their roles in the data partition when the condition begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SlowMembers {
    All,
    Leader,
    Followers,
    OneFollower,
}

/// What happens under a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// The cluster forms.
    Formation,
    /// One follower is down throughout.
    FollowerDown,
    /// The leader of the data partition is killed, and stays down.
    LeaderCrash,
    /// Leadership must leave the slow leader.
    Eviction,
    /// The connections of all pods are reset.
    PodReset,
    /// All connections are reset.
    FullReset,
    /// The open connections of the leading pod fall silent.
    Silence,
    /// A pod writes [`LARGE_VALUE`].
    LargeValue,
    /// A pod writes [`OVERLOAD`].
    Overload,
    /// A follower that has missed [`BACKLOG`] restarts.
    CatchUp,
    /// Each wall clock leaps by hours and is corrected, alone and together with others.
    WrongClocks,
}

const CALM: Condition = Condition {
    slow: SlowMembers::All,
    flush_ms: 0,
    round_trip_ms: 2,
    mbit: None,
    pause_ms: 0,
    pod_round_trip_ms: 2,
    dns: Dns::Healthy,
    event: None,
    pod_dies: false,
};
const MILD: Condition = Condition { flush_ms: 20, round_trip_ms: 40, ..CALM };
const SLOWEST_DISKS: Condition = Condition { flush_ms: FLUSH_MS_MAX, ..CALM };
const SLOWEST_LINKS: Condition = Condition { round_trip_ms: ROUND_TRIP_MS_MAX, ..CALM };
const SLOWEST: Condition = Condition { flush_ms: FLUSH_MS_MAX, ..SLOWEST_LINKS };
const FAR_LEADER: Condition = Condition { slow: SlowMembers::Leader, round_trip_ms: 250, ..CALM };
const THIN_LINKS: Condition = Condition { mbit: Some(10), ..CALM };
const DEAD_DNS: Condition = Condition { dns: Dns::Dead, ..CALM };

/// The conditions that have a name.
pub const NAMED: &[(&str, Condition)] = &[
    ("calm", CALM),
    ("mild", MILD),
    ("mild-crash", MILD.with(Event::LeaderCrash)),
    ("mild-pod-dies", MILD.with_dying_pod()),
    ("mild-forms", MILD.with(Event::Formation)),
    ("last-follower-disk", Condition { slow: SlowMembers::Followers, flush_ms: 450, ..CALM }.with(Event::FollowerDown)),
    ("election-disks", Condition { flush_ms: 200, ..CALM }.with(Event::LeaderCrash)),
    ("election-links", Condition { round_trip_ms: 200, ..CALM }.with(Event::LeaderCrash)),
    ("expiry-far-leader", FAR_LEADER.with_dying_pod()),
    ("expiry-links", Condition { slow: SlowMembers::All, ..FAR_LEADER }.with_dying_pod()),
    ("slow-dns", Condition { dns: Dns::Slow(1_200), ..CALM }.with(Event::PodReset)),
    ("large-value", THIN_LINKS.with(Event::LargeValue)),
    ("overload", Condition { mbit: Some(20), flush_ms: 10, ..CALM }.with(Event::Overload)),
    ("silent-connections", CALM.with(Event::Silence)),
    ("wrong-clocks", CALM.with(Event::WrongClocks)),
    ("wrong-clocks-pod-dies", MILD.with(Event::WrongClocks).with_dying_pod()),
    ("disks", SLOWEST_DISKS),
    ("disks-crash", SLOWEST_DISKS.with(Event::LeaderCrash)),
    ("disks-pod-dies", SLOWEST_DISKS.with_dying_pod()),
    ("disks-forms", SLOWEST_DISKS.with(Event::Formation)),
    ("links", SLOWEST_LINKS),
    ("links-crash", SLOWEST_LINKS.with(Event::LeaderCrash)),
    ("links-pod-dies", SLOWEST_LINKS.with_dying_pod()),
    ("links-forms", SLOWEST_LINKS.with(Event::Formation)),
    ("both", SLOWEST),
    ("both-crash", SLOWEST.with(Event::LeaderCrash)),
    ("both-pod-dies", SLOWEST.with_dying_pod()),
    ("both-crash-pod-dies", SLOWEST.with(Event::LeaderCrash).with_dying_pod()),
    ("both-forms", SLOWEST.with(Event::Formation)),
    ("far-pods", Condition { pod_round_trip_ms: POD_ROUND_TRIP_MS_MAX, ..CALM }),
    ("dead-dns", DEAD_DNS.with(Event::FullReset)),
    ("dead-dns-crash", DEAD_DNS.with(Event::LeaderCrash)),
    ("throttled-leader", Condition { slow: SlowMembers::Leader, pause_ms: 80, ..CALM }),
    ("leader-disk", Condition { slow: SlowMembers::Leader, ..SLOWEST_DISKS }),
    ("catch-up", Condition { slow: SlowMembers::OneFollower, ..THIN_LINKS }.with(Event::CatchUp)),
    ("far-leader", FAR_LEADER.with(Event::Eviction)),
];

impl Condition {
    /// Returns the condition with this name.
    pub fn named(name: &str) -> Option<Self> {
        NAMED.iter().find(|(known, _)| *known == name).map(|(_, condition)| *condition)
    }

    /// Draws delays up to the limits, and an event.
    pub fn from_seed(seed: u64) -> Self {
        use {Event::*, SlowMembers::*};

        let rng = SeededRng::new(seed, "condition");
        let one_in = |count: u64| rng.below(count) == 0;
        let delay = |count: u64, most_ms: u64| if one_in(count) { rng.below(most_ms + 1) } else { 0 };

        let events = [Formation, FollowerDown, LeaderCrash, LeaderCrash, PodReset, FullReset, Silence, LargeValue];
        let event = (!one_in(5)).then(|| rng.choose(&events));
        let drawn = Self {
            slow: rng.choose(&[All, All, All, Leader, Followers, OneFollower]),
            flush_ms: delay(2, FLUSH_MS_MAX),
            round_trip_ms: delay(2, ROUND_TRIP_MS_MAX).max(CALM.round_trip_ms),
            mbit: (event == Some(LargeValue) || one_in(4)).then(|| 10 + rng.below(40)),
            pause_ms: delay(5, THROTTLE_PERIOD_MS * 4 / 5),
            pod_round_trip_ms: delay(4, POD_ROUND_TRIP_MS_MAX).max(CALM.pod_round_trip_ms),
            dns: rng.choose(&[Dns::Healthy, Dns::Healthy, Dns::Slow(rng.below(3_000)), Dns::Dead]),
            event,
            pod_dies: one_in(3) && event != Some(Silence),
        };

        // Before the cluster has formed, nobody has a role or knows an address.
        let dns = if drawn.dns == Dns::Dead { Dns::Healthy } else { drawn.dns };
        if event == Some(Formation) { Self { slow: All, dns, ..drawn } } else { drawn }
    }

    const fn with(self, event: Event) -> Self {
        Self { event: Some(event), ..self }
    }

    const fn with_dying_pod(self) -> Self {
        Self { pod_dies: true, ..self }
    }
}
