//! Finds free ports.
//!
//! A port is unused until its member starts, and while that member is down. So that no other local cluster takes it then, a
//! process reserves a block of TCP ports by binding the UDP port of the block's first number.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use anyhow::{Result, bail, ensure};

/// The range lies below the ephemeral ports of outgoing connections, so that a restarting member finds its port still
/// free.
const FIRST: u16 = 20_000;
const BLOCK_PORTS: u16 = 30;
const BLOCKS: u16 = 400;
/// A process that starts many clusters gives up its oldest block beyond this number.
const RESERVED_BLOCKS_MAX: usize = 120;

pub(super) const NO_PORT: &str = "no free port was found";

struct PortAllocator {
    block: u16,
    unused: Range<u16>,
    reservations: VecDeque<UdpSocket>,
}

impl PortAllocator {
    fn after(block: u16) -> Self {
        Self { block: block % BLOCKS, unused: 0..0, reservations: VecDeque::new() }
    }

    fn allocate(&mut self) -> Result<u16> {
        for _ in 0..=BLOCKS {
            if let Some(port) = self.unused.find(|port| is_free(*port)) {
                return Ok(port);
            }

            self.block = (self.block + 1) % BLOCKS;
            let first = FIRST + self.block * BLOCK_PORTS;
            if let Ok(reservation) = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)) {
                self.reservations.push_front(reservation);
                self.reservations.truncate(RESERVED_BLOCKS_MAX);
                self.unused = first..first + BLOCK_PORTS;
            }
        }
        bail!(NO_PORT)
    }
}

/// Returns a free port that neither this process nor another one has been given.
pub fn free() -> Result<u16> {
    static ALLOCATOR: Mutex<Option<PortAllocator>> = Mutex::new(None);
    let mut allocator = ALLOCATOR.lock().unwrap_or_else(PoisonError::into_inner);
    // The clients of a cluster that has just stopped may still call its ports, so each process starts elsewhere.
    allocator.get_or_insert_with(|| PortAllocator::after(std::process::id().wrapping_mul(97) as u16)).allocate()
}

/// Returns the port if it is free.
pub(super) fn check(port: u16) -> Result<u16> {
    ensure!(
        is_free(port),
        "port {port} is in use; choose another with --api-port, or let --api-port 0 pick free ports"
    );
    Ok(port)
}

fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_ports_are_distinct_and_the_error_names_a_used_port() {
        let (one, two) = (free().expect("a free port"), free().expect("a free port"));
        assert_ne!(one, two);
        let _taken = TcpListener::bind((Ipv4Addr::LOCALHOST, one)).expect("it is free");
        assert!(check(one).expect_err("it is taken").to_string().contains(&one.to_string()));
    }

    #[test]
    fn allocators_that_start_at_the_same_block_share_no_port() {
        let mut allocators = [PortAllocator::after(7), PortAllocator::after(7)];
        let mut ports = std::collections::BTreeSet::new();
        for turn in 0..usize::from(4 * BLOCK_PORTS) {
            assert!(ports.insert(allocators[turn % 2].allocate().expect("a free port")));
        }
    }
}
