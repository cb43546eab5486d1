//! Real replicas in a simulated world.

mod pitfalls;
mod schedule;
mod world;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
