//! The fuzz targets. Each target is a function that takes arbitrary bytes, and must neither panic
//! nor fail its own assertions.
//!
//! The fuzzer in `fuzz/` (`make fuzz`) searches for new inputs. The tests of this crate run every
//! target on all saved inputs, without a fuzzer.
//!
//! The binary `quorate-node` must not link this crate.

mod frames;
mod resign;
mod seeds;
mod sheets;
mod targets;

pub use frames::frames;
pub use seeds::{Seed, seeds};
pub use sheets::sheets;
pub use targets::{decoders, proofs, rules, statements};

use quorate_testkit::Cluster;

/// A target: its name, which is also its corpus directory's, and its function.
pub type Target = (&'static str, fn(&[u8]));

/// All of them.
pub const TARGETS: [Target; 6] = [
    ("decoders", decoders),
    ("statements", statements),
    ("rules", rules),
    ("proofs", proofs),
    ("frames", frames),
    ("sheets", sheets),
];

/// The cluster that the seeds are of: four trustees, three decide.
pub fn cluster() -> Cluster {
    Cluster::new(4, 3)
}
