//! The generated protobuf messages of `proto/quorate/v1`. The pure crates depend on this crate, so
//! it must not depend on gRPC, which would bring in sockets and clocks. The gRPC stubs are in
//! `quorate-grpc`.

/// Package `quorate.v1`.
#[allow(missing_docs, clippy::all, rustdoc::all)]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/quorate.v1.rs"));
}

impl v1::Stop {
    /// Whether this stop is the caller's own. A stop whose caller is unknown is nobody's.
    pub fn is_by(&self, caller: &str) -> bool {
        !caller.is_empty() && self.caller == caller
    }
}

impl v1::Ballot {
    /// Whether the ballot was collected. A day after a ballot ends, only its final state is kept.
    pub fn is_collected(&self) -> bool {
        self.trustees.is_empty()
    }
}
