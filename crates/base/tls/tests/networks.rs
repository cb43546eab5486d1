//! Tests connections with slow name servers, silent addresses, and slow or dead links.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use quorate_net::{Watched, look_up_with, timeout_besides_lookups};
use quorate_tls::{
    DialOptions, ExpectedPeer, Registry, SILENCE, Stage, connect, connect_any, dial,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{Instant, sleep, timeout};

use crate::common::*;

/// A slow answer is kept, so the system's resolver never sees the tests' names.
fn slow_resolver(_: &str) -> io::Result<Vec<SocketAddr>> {
    std::thread::sleep(Duration::from_millis(1100));
    Ok([3, 2, 1].map(|last| ([127, 0, 0, last], 0).into()).into())
}

/// A port whose queue is full, so that the kernel drops further packets as a firewall would.
async fn filtered(address: SocketAddr) -> io::Result<(TcpListener, TcpStream)> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(address)?;
    let listener = socket.listen(0)?;
    let queued = TcpStream::connect(listener.local_addr()?).await?;
    Ok((listener, queued))
}

fn within(connect_timeout: Duration) -> DialOptions {
    DialOptions {
        connect_timeout,
        ..DialOptions::default()
    }
}

#[tokio::test]
async fn silent_addresses_are_overtaken_and_the_last_one_is_still_checked() {
    let world = World::new(&["node1", "node2"]);
    // The node's port is free only on its own address, so another test may have it on the other two.
    let mut tries = 0..20;
    let (node1, _filtered, _frozen) = loop {
        tries
            .next()
            .expect("a port that is free on three addresses");
        let node = Node::start(world.material("node1")).await;
        let addresses = look_up_with("three.test", node.addr.port(), slow_resolver)
            .await
            .unwrap();
        let filtered = filtered(addresses[0]).await;
        if let (Ok(filtered), Ok(frozen)) = (filtered, TcpListener::bind(addresses[1]).await) {
            break (node, filtered, frozen);
        }
    };
    let (tls, registry) = (world.material("node2").client(), Registry::new());
    let addr = format!("three.test:{}", node1.addr.port());
    let expecting = |id, name: &str, limit| {
        let expected = ExpectedPeer {
            node_id: Some(node(id)),
            server_name: Some(name.into()),
        };
        timeout(GUARD, dial(&tls, &addr, expected, &registry, within(limit)))
    };
    let short = Duration::from_secs(5);
    let (right, other_node, other_name) = tokio::join!(
        expecting("node1", "localhost", 2 * GUARD),
        expecting("node2", "localhost", short),
        expecting("node1", "three.test", short),
    );
    assert_eq!(right.unwrap().unwrap().peer.remote_addr, node1.addr);
    for refused in [other_node, other_name] {
        let error = refused.unwrap().unwrap_err();
        assert_eq!(error.stage(), Stage::Handshake);
        assert!(error.to_string().contains("(127.0.0.1)"), "{error}");
    }
}

#[tokio::test]
async fn a_silent_endpoint_is_overtaken() {
    let world = World::new(&["node1", "node2"]);
    let node1 = Node::start(world.material("node1")).await;
    let frozen = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (first, second) = (frozen.local_addr().unwrap().to_string(), node1.dial_addr());
    let tls = world.material("node2").client();
    let channel = connect_any(
        &tls,
        &[&first, &second],
        ExpectedPeer::any(),
        within(2 * GUARD),
    );
    timeout(GUARD, check(&channel.unwrap()))
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test]
async fn waiting_calls_share_one_failure_that_names_the_address() {
    let tls = World::new(&["node1"]).material("node1").client();
    let (listener, _queued) = filtered(([127, 0, 0, 1], 0).into()).await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let channel = connect(&tls, &addr, ExpectedPeer::any(), DialOptions::default()).unwrap();
    tokio::time::pause();
    let began = Instant::now();
    let (_, _, last) = tokio::join!(check(&channel), check(&channel), check(&channel));
    assert!(began.elapsed() < Duration::from_secs(6));
    let said = quorate_tls::explain(&last.unwrap_err()).unwrap();
    assert!(
        said.ends_with(&format!(
            "no answer to a TCP connection within 5 s at {addr}"
        )),
        "{said}"
    );
}

#[tokio::test]
async fn a_lookup_has_its_own_time_but_only_for_work_that_needs_it() {
    let limit = Duration::from_millis(100);
    let never = |_: &str| loop {
        std::thread::park();
    };
    let lookup = || look_up_with("silent.test", 1, never);
    assert!(
        timeout_besides_lookups(limit, |_| false, lookup())
            .await
            .is_err()
    );
    let slow = look_up_with("slow.test", 1, slow_resolver);
    let found = timeout_besides_lookups(limit, |host| host == "slow.test", slow).await;
    assert_eq!(found.unwrap().unwrap().len(), 3);
    tokio::time::pause();
    assert_eq!(
        lookup().await.unwrap_err().to_string(),
        "the lookup of silent.test failed: no name server answered within 11 s"
    );
}

#[tokio::test(start_paused = true)]
async fn a_slow_or_idle_link_stays_and_a_silent_one_ends() {
    // One read each second makes 512 kbit/s.
    const BUFFER: usize = 64_000;
    let (near, mut far) = duplex(BUFFER);
    let mut near = Watched::new(near);
    near.limit_silence(SILENCE);
    let (mut reader, mut writer) = tokio::io::split(near);
    let (data, mut pings) = (vec![0; 60 * BUFFER], [0; 10]);
    let other_end = async {
        for _ in 0..60 {
            sleep(Duration::from_secs(1)).await;
            far.read_exact(&mut vec![0; BUFFER]).await?;
        }
        for _ in 0..10 {
            sleep(SILENCE / 2).await;
            far.write_u8(0).await?;
        }
        Ok(())
    };
    tokio::try_join!(
        writer.write_all(&data),
        reader.read_exact(&mut pings),
        other_end
    )
    .unwrap();

    // A write that only fills the buffer is no sign of life.
    let began = Instant::now();
    sleep(SILENCE / 2).await;
    let error = writer.write_all(&data).await.unwrap_err();
    assert_eq!(
        (error.kind(), began.elapsed()),
        (io::ErrorKind::TimedOut, SILENCE)
    );
    assert!(reader.read_u8().await.is_err());
}
