//! Replays frames that were recorded from an engine of protocol version 1. That version's log is
//! incompatible, so the current engine must refuse it with a goodbye that it understands.

use prost::Message as _;
use quorate_engine::Alert;
use quorate_protocol::wire::{Frame, GoodbyeReason};
use quorate_sim::world::hand::ByHand;
use quorate_testkit::Cluster;

const PROTOCOL_1: &str = include_str!("recorded/protocol1.txt");

fn bytes(hex: &str) -> Vec<u8> {
    assert_eq!(hex.len() % 2, 0);
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    (0..hex.len()).step_by(2).map(byte).collect()
}

#[test]
fn a_node_of_version_1_hears_that_it_is_too_old() {
    let lines = PROTOCOL_1.lines().filter(|line| !line.starts_with('#'));
    let (mut challenge, mut frames) = (None, Vec::new());
    for line in lines {
        match line.split_once(' ').unwrap() {
            ("challenge", hex) => challenge = Some(bytes(hex).try_into().unwrap()),
            ("frame", hex) => frames.push(bytes(hex)),
            (other, _) => panic!("{other}"),
        }
    }
    // Node 1 itself does not run here; its recorded words stand in for it.
    let mut world = ByHand::silent(Cluster::new(4, 3));
    world.start(0);
    world.until(|w| w.engine(0).is_in_service());
    let stream = world.tap_as_recorded(0, 1, challenge.unwrap());
    for bytes in &frames {
        let frame = Frame::decode(&bytes[..]).unwrap();
        // What it says is still written as it was.
        assert_eq!(&frame.encode_to_vec(), bytes);
        if world.goodbye(stream).is_none() {
            world.say(0, stream, frame.body.unwrap());
            world.run(5);
        }
    }
    assert_eq!(world.goodbye(stream), Some(GoodbyeReason::Version));
    let old = world.cluster.node_id(1);
    let told = world.alerts(0).iter();
    let told = told
        .filter(|alert| matches!(alert, Alert::NoCommonVersion { node_id, .. } if *node_id == old));
    assert_eq!(told.count(), 1);
}
