//! Finds the user who has opened a TCP connection on this machine. See sock_diag(7).

use std::io;
use std::net::{IpAddr, SocketAddr};

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;
/// Its index in every network namespace. The kernel also finds the sockets that are bound to no interface.
const LOOPBACK_INTERFACE: u32 = 1;
/// The sizes of `nlmsghdr` with `inet_diag_req_v2`, and with `inet_diag_msg`.
const REQUEST_BYTES: u32 = 72;
const RESPONSE_BYTES: usize = 88;

/// Returns the user ID of the socket at `from` that is connected to `to`.
pub(super) fn user(from: SocketAddr, to: SocketAddr) -> io::Result<u32> {
    let (family, kind) = (AddressFamily::NETLINK, SocketType::DGRAM);
    let kernel = rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC, Some(netlink::SOCK_DIAG))?;
    rustix::net::send(&kernel, &request(from, to), SendFlags::empty())?;

    // The kernel has queued its response before `send` returns.
    let mut response = [0; RESPONSE_BYTES];
    rustix::net::recv(&kernel, &mut response, RecvFlags::DONTWAIT)?;
    let [_, _, _, _, kind_0, kind_1, ..] = response;
    let words = response.as_chunks().0;
    let [.., user, inode] = words else { unreachable!("the response has many words") };

    // A closed socket has no inode, and the kernel names root as its user.
    if u16::from_ne_bytes([kind_0, kind_1]) != SOCK_DIAG_BY_FAMILY || u32::from_ne_bytes(*inode) == 0 {
        return Err(io::Error::new(io::ErrorKind::NotFound, "it was closed before its user was known"));
    }
    Ok(u32::from_ne_bytes(*user))
}

fn request(from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    let family = if from.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let address = |address: SocketAddr| match address.ip() {
        IpAddr::V4(ip) => [&ip.octets()[..], &[0; 12]].concat(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let (sequence_and_port, all_states, no_cookie) = ([0; 8], [0xff; 4], [0xff; 8]);
    let fields: [&[u8]; _] = [
        &REQUEST_BYTES.to_ne_bytes(),
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &sequence_and_port,
        &[u8::try_from(family.as_raw()).expect("both families are small"), IPPROTO_TCP, 0, 0],
        &all_states,
        &from.port().to_be_bytes(),
        &to.port().to_be_bytes(),
        &address(from),
        &address(to),
        &LOOPBACK_INTERFACE.to_ne_bytes(),
        &no_cookie,
    ];
    fields.concat()
}
