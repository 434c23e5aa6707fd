//! The ports of the servers that tests start.
//!
//! A port looks free until its server has started, and while that is down. So each one is given out once.

use std::{collections::BTreeSet, net::Ipv4Addr, ops::RangeInclusive};

use parking_lot::Mutex;
use sisyphus::env::machine_rng;
use tokio::net::TcpSocket;

/// Ports below the ephemeral range. The system does not assign them to outgoing connections before the server
/// binds them or while a killed server is down.
const PORTS: RangeInclusive<u16> = 10_000..=32_000;

/// The number of offsets that are tried.
const ATTEMPTS_MAX: usize = 10_000;

/// The ports that tests of this process have received.
static TAKEN: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());

/// Returns loopback addresses that no program uses, and that no other call returns.
pub fn free_addresses(count: usize) -> Vec<String> {
    let ports = (0..count).map(|_| free_offset(PORTS, &[0]));
    ports.map(|port| format!("127.0.0.1:{port}")).collect()
}

/// Returns one of these offsets, with which all `ports` are free. No other call returns the resulting ports.
pub fn free_offset(offsets: RangeInclusive<u16>, ports: &[u16]) -> u16 {
    let mut rng = machine_rng();
    let mut taken = TAKEN.lock();
    for _ in 0..ATTEMPTS_MAX {
        let offset = rng.between((*offsets.start()).into(), (*offsets.end()).into()) as u16;
        let shifted = Vec::from_iter(ports.iter().map(|port| port + offset));
        if (shifted.iter()).all(|port| !taken.contains(port) && is_unused(*port)) {
            taken.extend(shifted);
            return offset;
        }
    }
    panic!("the ports {ports:?} are in use with every offset in {offsets:?}");
}

/// Tries a port without listening. A process that another test starts has the sockets of this one for a moment, and a listening one
/// would keep the server from its address.
fn is_unused(port: u16) -> bool {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, port).into()).is_ok()
}

#[test]
fn no_address_is_given_out_twice() {
    // Among so many random ports, some would be equal.
    let addresses = (0..600).flat_map(|_| free_addresses(1));
    assert_eq!(BTreeSet::from_iter(addresses).len(), 600);
}
