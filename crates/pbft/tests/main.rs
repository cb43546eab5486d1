//! Tests real PBFT replicas on simulated machines, disks and networks.

mod pitfalls;
mod schedule;
mod world;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
