//! The conditions. Each is a list of steps, such as `kill:follower+flush:followers:450`.

use anyhow::{Context as _, Result, bail};

use super::network::{MEMBERS, NODES, PODS, reset_connections};
use super::pause;
use super::servers::delay_flushes;
use super::testbed::{BULK_POD, LEADING_POD, Load, Testbed};

/// The rows of the whole table.
const NAMED: &[(&str, &str)] = &[
    ("no-fault", "wait:0"),
    ("three-zones", "zones:2+flush:members:5+speed"),
    // Disks
    ("flush-10ms", "zones:2+flush:members:10"),
    ("flush-1s", "flush:members:1000"),
    ("leader-flush-400ms", "flush:leader:400"),
    ("only-follower-flush-450ms", "kill:follower+flush:followers:450"),
    ("only-follower-flush-1s", "kill:follower+flush:followers:1000"),
    ("disks-stall-6s-thrice", "stall:6+wait:6.3+stall:6+wait:6.7+stall:6+wait:6+heal"),
    // Links and CPU
    ("rtt-80ms", "zones:80"),
    ("rtt-500ms", "zones:500"),
    ("rtt-500ms-flush-1s", "zones:500+flush:members:1000"),
    ("pods-rtt-1100ms", "rtt:pods:members:1100"),
    ("loss-5-percent", "rtt:members:all:2+loss:members:all:5"),
    ("leader-loss-20-percent", "rtt:leader:all:2+loss:leader:all:20"),
    ("leader-throttled", "throttle:leader:90:10"),
    ("leader-flaps", "flap:leader:1000:2000"),
    // Partitions
    ("leader-receives-nothing", "drop:all:leader"),
    ("leader-sends-nothing", "drop:leader:all"),
    ("leader-cut-from-follower", "loss:leader:follower:100"),
    ("leader-cut-from-members", "loss:leader:members:100"),
    ("leader-cut-from-pods", "loss:leader:pods:100"),
    ("no-quorum-3s", "loss:members:members:100+wait:3+heal"),
    ("no-quorum-8s", "loss:members:members:100+wait:8+heal"),
    ("no-quorum-30s", "loss:members:members:100+wait:30+heal"),
    ("network-down-2s", "loss:all:all:100+wait:2+heal"),
    ("pods-cut-off-8s", "loss:pods:members:100+wait:8+heal"),
    // Elections and expiries while parts are slow
    ("leader-killed-rtt-150ms", "zones:150+wait:3+kill:leader"),
    ("leader-killed-rtt-200ms", "zones:200+flush:members:10+wait:3+kill:leader"),
    ("leader-killed-rtt-500ms", "zones:500+wait:3+kill:leader"),
    ("leader-killed-flush-200ms", "flush:members:200+wait:3+kill:leader"),
    ("leader-killed-flush-1s", "flush:members:1000+wait:3+kill:leader"),
    (
        "leader-killed-follower-lags",
        "write:2000:1+wait:9+zones:300+wait:3+loss:follower:members:100+wait:0.5+kill:leader+loss:follower:members:0",
    ),
    ("pod-dies-leader-rtt-250ms", "rtt:leader:all:250+wait:2+freeze+kill:pod"),
    ("pod-dies-rtt-500ms", "zones:500+wait:2+freeze+kill:pod"),
    ("pod-dies-flush-1s", "flush:members:1000+wait:2+freeze+kill:pod"),
    // Connections and DNS
    ("reset-dns-1200ms", "dns:1200+reset:pods"),
    ("reset-dns-dead", "dns:dead+reset:pods"),
    ("reset-pods-rtt-1s", "rtt:pods:members:1000+wait:3+reset:pods"),
    ("pod-connections-dropped", "forget:pod"),
    // Bulk
    ("1mb-value-10mbit", "rtt:members:members:2+mbit:10+wait:2+write:1:1000"),
    ("1mb-value-10mbit-rtt-80ms", "rtt:members:members:80+mbit:10+wait:2+write:1:1000"),
    ("1mb-values-5mbit-zones-300ms", "zones:300+mbit:5+wait:2+write:5:1000"),
    ("40mib-behind-20mbit", "rtt:follower:members:2+behind:160:256:20+heal"),
    ("8mb-behind-10mbit", "rtt:follower:members:2+behind:8:1000:10+heal"),
    ("overload-10s-20mbit", "rtt:members:members:2+mbit:20+flush:members:10+overload:500:16:10"),
    // Pods
    ("sidecar-restarts", "kill:pod+wait:1+start:pod+wait:5+heal"),
    ("application-frozen", "freeze"),
];

const STEPS: &str = "\
Steps:
  flush:WHO:MS                 each flush takes so long
  stall:S                      no flush ends for so long; then all faults heal
  zones:MS                     the round trip between three zones, each with a member and a pod
  rtt:WHO:WHO:MS               the round trip between nodes
  loss:WHO:WHO:PERCENT         packets are lost in both directions
  drop:WHO:WHO                 all packets from the first to the second are lost
  mbit:MBIT                    the bandwidth of each link between members
  flap:WHO:DOWN_MS:UP_MS       links go down and up until the condition ends
  throttle:WHO:STOP_MS:RUN_MS  servers stop and run until the condition ends
  dns:MS, dns:dead             lookups take so long, or get no answer
  reset:WHO, forget:WHO        open connections are reset, or fall silent; new ones work
  kill:WHO, start:WHO          SIGKILL of members or client sidecars, and their restart
  freeze                       SIGSTOP of the leading application
  write:COUNT:KIB              a pod begins to write values, one at a time
  overload:IN_FLIGHT:KIB:S     a pod begins to write as much as it can
  behind:COUNT:KIB:MBIT        a follower misses values, and catches up over thin links
  speed                        measures a lone write, its floor, and the rate with 256 in flight
  wait:S                       time passes
  heal                         disks, links and DNS are healthy; as the last step, it ends the condition

WHO is leader, follower, followers or members; pod, which leads the applications, or pods; or all.
The roles are those before the first step.";

/// A flush of this length outlasts every run.
const STALLED_MS: f64 = 1e9;

type Action = Box<dyn Fn(&mut Testbed) -> Result<()>>;
type NodeSelector = fn(&Testbed) -> Vec<usize>;

pub(super) fn names() -> Vec<String> {
    NAMED.iter().map(|(name, _)| (*name).to_owned()).collect()
}

pub(super) fn help() -> String {
    let named: Vec<String> = NAMED.iter().map(|(name, steps)| format!("  {name:28} {steps}")).collect();
    format!("Conditions:\n{}\n\n{STEPS}", named.join("\n"))
}

pub(super) struct Condition {
    actions: Vec<Action>,
    pub(super) measures_speed: bool,
}

impl Condition {
    /// Reads a name, or a list of steps.
    pub(super) fn parse(text: &str) -> Result<Self> {
        let steps = NAMED.iter().find(|(name, _)| *name == text).map_or(text, |(_, steps)| *steps);
        let parse = |step: &str| parse_step(step).with_context(|| format!("read `{step}`"));
        let mut actions: Vec<Action> = steps.split('+').map(parse).collect::<Result<_>>()?;
        if !steps.ends_with("heal") {
            actions.push(Box::new(|bed| bed.hold(bed.remaining_s())));
        }
        Ok(Self { actions, measures_speed: steps.split('+').any(|step| step == "speed") })
    }

    pub(super) fn apply(&self, bed: &mut Testbed) -> Result<()> {
        self.actions.iter().try_for_each(|action| action(bed))
    }
}

fn parse_step(step: &str) -> Result<Action> {
    // The nodes of a step precede its numbers.
    let mut words = step.split(':').peekable();
    let verb = words.next().unwrap_or_default();
    let who: Vec<NodeSelector> = std::iter::from_fn(|| selector(words.next_if(|it| selector(it).is_some())?)).collect();
    let numbers: Vec<f64> = if step == "dns:dead" { Vec::new() } else { words.map(number).collect::<Result<_>>()? };

    Ok(match (verb, &who[..], &numbers[..]) {
        ("flush", &[who], &[ms]) => Box::new(move |bed| delay_flushes(&who(bed), ms)),
        ("stall", [], &[seconds]) => Box::new(move |bed| {
            delay_flushes(&MEMBERS, STALLED_MS)?;
            bed.hold(seconds)?;
            bed.heal()
        }),
        ("zones", [], &[ms]) => Box::new(move |bed| bed.network.separate_zones(ms)),
        ("rtt", &[a, b], &[ms]) => Box::new(move |bed| bed.network.set("delay", &a(bed), &b(bed), ms / 2.0)),
        ("loss", &[a, b], &[percent]) => Box::new(move |bed| bed.network.set("loss", &a(bed), &b(bed), percent)),
        ("drop", &[from, to], []) => Box::new(move |bed| bed.network.set_one_way("loss", &from(bed), &to(bed), 100.0)),
        ("mbit", [], &[mbit]) => Box::new(move |bed| bed.network.set("mbit", &MEMBERS, &MEMBERS, mbit)),
        ("flap", &[who], &[down_ms, up_ms]) => alternate(who, down_ms, up_ms, |bed, node, is_down| {
            bed.network.set("loss", &[node], &NODES, if is_down { 100.0 } else { 0.0 })
        }),
        ("throttle", &[who], &[stop_ms, run_ms]) => alternate(who, stop_ms, run_ms, |bed, node, is_down| {
            if is_down { bed.servers.cluster.pause(node) } else { bed.servers.cluster.resume(node) }
        }),
        ("dns", [], [] | [_]) if step != "dns" => {
            let delay_ms = numbers.first().copied();
            Box::new(move |bed| {
                bed.network.delay_dns(delay_ms);
                Ok(())
            })
        }
        ("reset", &[who], []) => Box::new(move |bed| who(bed).into_iter().try_for_each(reset_connections)),
        ("forget", &[who], []) => Box::new(move |bed| bed.network.set("forget", &who(bed), &NODES, 0.0)),
        ("kill", &[who], []) => {
            Box::new(move |bed| who(bed).into_iter().try_for_each(|node| bed.servers.cluster.kill(node)))
        }
        ("start", &[who], []) => Box::new(move |bed| who(bed).into_iter().try_for_each(|node| bed.servers.start(node))),
        ("freeze", [], []) => Box::new(Testbed::freeze),
        ("write", [], &[count, kib]) => {
            Box::new(move |bed| bed.start_load(BULK_POD, &Load { count, kib, in_flight: 1.0, seconds: f64::INFINITY }))
        }
        ("overload", [], &[in_flight, kib, seconds]) => {
            Box::new(move |bed| bed.start_load(BULK_POD, &Load { count: f64::INFINITY, kib, in_flight, seconds }))
        }
        ("behind", [], &[count, kib, mbit]) => Box::new(move |bed| bed.catch_up(count, kib, mbit)),
        ("speed", [], []) => Box::new(Testbed::measure_speed),
        ("wait", [], &[seconds]) => Box::new(move |bed| bed.hold(seconds)),
        ("heal", [], []) => Box::new(|bed| bed.heal()),
        _ => bail!("there is no such condition, and no step with these arguments; --help lists both"),
    })
}

/// Returns the action that switches a fault of some nodes on and off until the condition ends.
fn alternate(who: NodeSelector, on_ms: f64, off_ms: f64, switch: fn(&Testbed, usize, bool) -> Result<()>) -> Action {
    Box::new(move |bed| {
        while bed.remaining_s() > 0.0 {
            for (is_on, ms) in [(true, on_ms), (false, off_ms)] {
                who(bed).into_iter().try_for_each(|node| switch(bed, node, is_on))?;
                pause(ms / 1e3);
            }
        }
        Ok(())
    })
}

fn selector(word: &str) -> Option<NodeSelector> {
    Some(match word {
        "leader" => |bed| vec![bed.leader],
        "follower" => |bed| vec![bed.followers()[0]],
        "followers" => Testbed::followers,
        "members" => |_| MEMBERS.to_vec(),
        "pod" => |_| vec![LEADING_POD],
        "pods" => |_| PODS.to_vec(),
        "all" => |_| NODES.to_vec(),
        _ => return None,
    })
}

fn number(word: &str) -> Result<f64> {
    let number = word.parse::<f64>().ok().filter(|number| (0.0..=1e6).contains(number));
    number.with_context(|| format!("`{word}` is no role here, and no number from 0 to 1000000; see --help"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_named_condition_has_valid_steps() {
        for name in names() {
            Condition::parse(&name).expect(&name);
        }
    }

    #[test]
    fn a_malformed_step_is_refused_before_any_run() {
        for text in ["", "calm", "dns", "flush:450", "flush:nobody:450", "wait:-1", "wait:inf", "zones:2+", "heal:1"] {
            assert!(Condition::parse(text).is_err(), "{text}");
        }
    }
}
