//! Tests real PBFT replicas on simulated machines, disks and networks.

mod pitfalls;
mod schedule;
mod slow_links;
mod world;
