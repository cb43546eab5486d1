//! Reserves ports that no other test will take, even while nothing listens on them.
//!
//! A child process that another thread is spawning holds copies of all our sockets until it calls
//! `exec`. A listener that was closed here can therefore stay open there for a moment.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::sync::LazyLock;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// How long such a child may take; the slowest machines are meant.
const PATIENCE: Duration = Duration::from_secs(60);

/// Where ports are looked for: below what systems give to outgoing connections, so that
/// a server which is down for a while finds its port free again.
const FIRST: u16 = 20_000;
const COUNT: u16 = 12_000;

/// A port of 127.0.0.1 where nobody listens, and which nobody else who asks here gets,
/// in any process, while this process lives.
///
/// # Panics
/// When there is none left.
pub fn free_port() -> u16 {
    let (port, listener) = claim();
    stop_listening(&listener);
    port
}

/// The same port with a listener on it, for who needs one at once.
///
/// # Panics
/// When there is none left.
pub fn free_listener() -> TcpListener {
    claim().1
}

/// Listens again where a listener of this process was closed.
///
/// # Panics
/// When that is impossible, or somebody else listens there for good.
pub fn listen_again(addr: SocketAddr) -> TcpListener {
    let begun = Instant::now();
    loop {
        match TcpListener::bind(addr) {
            Ok(listener) => return listener,
            Err(error) if error.kind() == ErrorKind::AddrInUse && begun.elapsed() < PATIENCE => {
                thread::sleep(Duration::from_millis(1));
            }
            Err(error) => panic!("{addr}: {error}"),
        }
    }
}

/// From now on nobody can connect to this listener, nor to a child's copy of it.
///
/// # Panics
/// When it is no listener.
pub fn stop_listening(listener: &TcpListener) {
    let stopped = rustix::net::shutdown(listener, rustix::net::Shutdown::Both);
    stopped.expect("a listener can be shut down");
}

fn claim() -> (u16, TcpListener) {
    // Processes that start together begin at different places, to find theirs soon.
    static CLAIMS: LazyLock<Mutex<Claims>> =
        LazyLock::new(|| Mutex::new(Claims::from(std::process::id().wrapping_mul(37))));
    let mut claims = CLAIMS.lock();
    let last = FIRST + COUNT - 1;
    claims
        .next()
        .unwrap_or_else(|| panic!("no free port from {FIRST} to {last}"))
}

/// The ports of one process. Each is held by a UDP socket with its number: the system
/// gives it to one process at a time, and takes it back when that ends, however it ends.
struct Claims {
    next: u16,
    left: u16,
    held: Vec<UdpSocket>,
}

impl Claims {
    fn from(place: u32) -> Self {
        Self {
            next: (place % u32::from(COUNT)) as u16,
            left: COUNT,
            held: Vec::new(),
        }
    }

    fn next(&mut self) -> Option<(u16, TcpListener)> {
        while self.left > 0 {
            let port = FIRST + self.next;
            self.next = (self.next + 1) % COUNT;
            self.left -= 1;
            // First the claim: who has none must not even look whether somebody listens.
            let Ok(claim) = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)) else {
                continue;
            };
            if let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
                self.held.push(claim);
                return Some((port, listener));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::thread;

    use super::*;

    /// As processes that begin at the same place do.
    #[test]
    fn no_port_is_given_twice() {
        let processes: Vec<_> = (0..4)
            .map(|_| {
                thread::spawn(|| {
                    let mut claims = Claims::from(11_950);
                    let mut mine = Vec::new();
                    for _ in 0..50 {
                        let (port, listener) = claims.next().expect("a port");
                        drop(listener);
                        drop(listen_again((Ipv4Addr::LOCALHOST, port).into()));
                        mine.push(port);
                    }
                    (claims, mine)
                })
            })
            .collect();
        let done: Vec<_> = processes
            .into_iter()
            .map(|process| process.join().expect("no panic"))
            .collect();
        let ports: BTreeSet<_> = done.iter().flat_map(|(_, mine)| mine).collect();
        assert_eq!(ports.len(), 200);
    }
}
