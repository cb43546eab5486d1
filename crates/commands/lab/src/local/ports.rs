//! Finds free ports for the nodes of a local cluster.

use std::net::{TcpListener, UdpSocket};

use crate::failure::{Failure, Outcome};

/// Where one node listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ports {
    /// For gRPC.
    pub(crate) grpc: u16,
    /// For health and metrics.
    pub(crate) health: u16,
}

/// A UDP socket with the same number as a TCP port. It stops other local clusters from picking that
/// port while no node is listening on it.
pub(super) type Claim = UdpSocket;

/// How far the ports for health and metrics are above those for gRPC, at least.
const HEALTH_ABOVE: u16 = 100;

/// Two ports per node, all of them free now.
pub(super) fn ports(base: u16, nodes: usize) -> Outcome<(Vec<Ports>, Vec<Claim>)> {
    let count = u16::try_from(nodes).unwrap_or(u16::MAX);
    let (grpc, health, claims) = match base {
        0 => {
            let (mut grpc, claims) = any_ports(count.saturating_mul(2))?;
            let health = grpc.split_off(nodes);
            (grpc, health, claims)
        }
        _ => {
            let above = base.saturating_add(count.max(HEALTH_ABOVE));
            (range(base, count)?, range(above, count)?, Vec::new())
        }
    };
    let both = grpc.into_iter().zip(health);
    let ports = both.map(|(grpc, health)| Ports { grpc, health });
    Ok((ports.collect(), claims))
}

/// Ports in a row, all of them free now.
fn range(base: u16, count: u16) -> Outcome<Vec<u16>> {
    let range = base..base.saturating_add(count);
    if range.len() != usize::from(count) {
        return Err(Failure::usage("the cluster would need ports above 65535")
            .hint("choose a lower --base-port"));
    }
    if let Some((port, error)) = range.clone().find_map(|port| Some((port, taken(port)?))) {
        return Err(
            Failure::failed(format!("port {port} cannot be used: {error}")).hint(
                "stop the program that uses it, or choose another --base-port (0 picks \
                 free ports)",
            ),
        );
    }
    Ok(range.collect())
}

/// Picks free ports below the ephemeral range. An outgoing connection could otherwise take a port
/// before its node listens on it.
fn any_ports(count: u16) -> Outcome<(Vec<u16>, Vec<Claim>)> {
    const RANGE: std::ops::Range<u16> = 20_000..32_000;
    let mut random = [0; 2];
    getrandom::fill(&mut random)
        .map_err(|e| Failure::failed(format!("cannot get random numbers from the system: {e}")))?;
    let begin = u16::from_le_bytes(random) % (RANGE.end - RANGE.start);
    // Search the range once from a random start, so that clusters that start at the same time do
    // not collide.
    let around = (begin..RANGE.end - RANGE.start).chain(0..begin);
    let free = around.filter_map(|offset| {
        let port = RANGE.start + offset;
        let claim = UdpSocket::bind(("127.0.0.1", port)).ok()?;
        taken(port).is_none().then_some((port, claim))
    });
    let free: (Vec<_>, Vec<_>) = free.take(usize::from(count)).unzip();
    if free.0.len() < usize::from(count) {
        return Err(Failure::failed("there are not enough free ports")
            .hint("stop some programs that listen on ports 20000 to 31999"));
    }
    Ok(free)
}

fn taken(port: u16) -> Option<std::io::Error> {
    TcpListener::bind(("127.0.0.1", port)).err()
}
