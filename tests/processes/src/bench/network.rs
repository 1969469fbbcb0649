//! The nodes of a run. Each has a network namespace, and `tools/wire.c` carries the packets between them.
//!
//! This process is one more node, whose links have no faults. It is the name server, and reads status and metrics.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, UdpSocket};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{ChildStdin, Command, Stdio};
use std::thread;

use anyhow::{Context as _, Result, ensure};
use tokio::sync::watch;

use super::pause;
use crate::volume::run as execute;

pub(super) const MEMBERS: [usize; 3] = [0, 1, 2];
/// Each pod is in the zone of the member at the same position.
pub(super) const PODS: [usize; 3] = [3, 4, 5];
pub(super) const NODES: [usize; 6] = [0, 1, 2, 3, 4, 5];
const OBSERVER: usize = NODES.len();
const SUBNET: &str = "10.77.0.0/24";

pub(super) fn address(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, u8::try_from(node + 1).expect("there are few nodes"))
}

pub(super) fn name(node: usize) -> String {
    format!("{}-{}", if MEMBERS.contains(&node) { "member" } else { "pod" }, node % MEMBERS.len() + 1)
}

pub(super) fn host(node: usize) -> String {
    format!("{}.test", name(node))
}

/// Returns the command of a line whose words contain no spaces.
pub(super) fn command(line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words);
    command
}

/// Returns the command line that runs `line` on a node.
pub(super) fn on_node(node: usize, line: &str) -> String {
    if node == OBSERVER { line.to_owned() } else { format!("nsenter --net=/run/netns/{} {line}", name(node)) }
}

/// Resets a node's connections to other nodes.
pub(super) fn reset_connections(node: usize) -> Result<()> {
    let killed = execute(&mut command(&on_node(node, &format!("ss --kill --tcp --no-header dst {SUBNET}"))))?;
    ensure!(!killed.is_empty(), "ss has reset no connection: the kernel needs CONFIG_INET_DIAG_DESTROY");
    Ok(())
}

/// Replaces `/run` with an empty tmpfs that links to the tools, and makes this process the name server.
pub(super) fn mount_private_files(tools: &Path) -> Result<()> {
    let resolver = fs::canonicalize("/etc/resolv.conf").context("find /etc/resolv.conf")?;
    execute(&mut command("mount -t tmpfs bench /run"))?;
    symlink(tools, "/run/tools")?;

    // With systemd, /etc/resolv.conf is a link into the /run that is hidden here.
    if let Some(directory) = resolver.parent().filter(|directory| directory.starts_with("/run")) {
        fs::create_dir_all(directory)?;
        fs::write(&resolver, "")?;
    }
    fs::write("/run/resolver", format!("nameserver {}\n", address(OBSERVER)))?;
    execute(&mut command("mount --bind /run/resolver /etc/resolv.conf"))?;
    Ok(())
}

pub(super) struct Network {
    wire: ChildStdin,
    dns_delay_ms: watch::Sender<Option<f64>>,
}

impl Network {
    pub(super) fn create() -> Result<Self> {
        let mut wire = command("/run/tools/wire").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = wire.stdout.take().context("the switch has no output")?;
        BufReader::new(output).lines().next().context("the switch did not start")??;

        for node in NODES {
            execute(&mut command(&format!("ip netns add {}", name(node))))?;
            execute(&mut command(&format!("ip link set wire{node} netns {}", name(node))))?;
        }
        for node in 0..=OBSERVER {
            for line in [
                "ip link set lo up",
                &format!("ip address add {}/24 dev wire{node}", address(node)),
                &format!("ip link set wire{node} txqueuelen 10000 up"),
                &format!("ip route change {SUBNET} dev wire{node} congctl cubic"),
            ] {
                execute(&mut command(&on_node(node, line)))?;
            }
        }

        let socket = UdpSocket::bind((address(OBSERVER), 53)).context("start the name server")?;
        let (dns_delay_ms, delay_ms) = watch::channel(Some(0.0));
        thread::spawn(move || serve_names(&socket, &delay_ms));
        Ok(Self { wire: wire.stdin.take().context("the switch has no input")?, dns_delay_ms })
    }

    /// Sends a command of `tools/wire.c` for each link from one set of nodes to another.
    pub(super) fn set_one_way(&self, verb: &str, senders: &[usize], receivers: &[usize], value: f64) -> Result<()> {
        for from in senders {
            for to in receivers {
                (&self.wire).write_all(format!("{verb} {from} {to} {value}\n").as_bytes()).context("change a link")?;
            }
        }
        Ok(())
    }

    /// Does the same for both directions.
    pub(super) fn set(&self, verb: &str, these: &[usize], those: &[usize], value: f64) -> Result<()> {
        self.set_one_way(verb, these, those, value)?;
        self.set_one_way(verb, those, these, value)
    }

    pub(super) fn separate_zones(&self, round_trip_ms: f64) -> Result<()> {
        let zone = |index: usize| [MEMBERS[index % MEMBERS.len()], PODS[index % PODS.len()]];
        MEMBERS.into_iter().try_for_each(|index| self.set("delay", &zone(index), &zone(index + 1), round_trip_ms / 2.0))
    }

    /// Sets how long the name server takes. With `None` it never answers.
    pub(super) fn delay_dns(&self, delay_ms: Option<f64>) {
        self.dns_delay_ms.send_replace(delay_ms);
    }

    pub(super) fn heal(&self) -> Result<()> {
        self.delay_dns(Some(0.0));
        ["delay", "loss", "mbit"].into_iter().try_for_each(|verb| self.set_one_way(verb, &NODES, &NODES, 0.0))
    }
}

fn serve_names(socket: &UdpSocket, delay_ms: &watch::Receiver<Option<f64>>) {
    let mut query = [0; 512];
    thread::scope(|scope| {
        while let Ok((length, client)) = socket.recv_from(&mut query) {
            if let (Some(response), Some(delay_ms)) = (dns_response(&query[..length]), *delay_ms.borrow()) {
                scope.spawn(move || {
                    pause(delay_ms / 1e3);
                    socket.send_to(&response, client)
                });
            }
        }
    });
}

/// Answers a query for a member's IPv4 address (RFC 1035). The response to any other query has no record.
fn dns_response(query: &[u8]) -> Option<Vec<u8>> {
    const TYPE_A_CLASS_IN: &[u8] = &[0, 1, 0, 1];
    const AUTHORITATIVE_RESPONSE: &[u8] = &[0x85, 0x80];
    const NAME_OF_THE_QUESTION: &[u8] = &[0xc0, 12];
    const NO_TTL_AND_FOUR_BYTES: &[u8] = &[0, 0, 0, 0, 0, 4];

    let (header, body) = query.split_at_checked(12)?;
    let question = body.get(..=body.iter().position(|byte| *byte == 0)? + TYPE_A_CLASS_IN.len())?;
    let member = MEMBERS.into_iter().find(|member| question[1..].starts_with(name(*member).as_bytes()));
    let member = member.filter(|_| question.ends_with(TYPE_A_CLASS_IN));

    let counts = [0, 1, 0, u8::from(member.is_some()), 0, 0, 0, 0];
    let mut response = [&header[..2], AUTHORITATIVE_RESPONSE, &counts, question].concat();
    if let Some(member) = member {
        response.extend([NAME_OF_THE_QUESTION, TYPE_A_CLASS_IN, NO_TTL_AND_FOUR_BYTES].concat());
        response.extend(address(member).octets());
    }
    Some(response)
}
