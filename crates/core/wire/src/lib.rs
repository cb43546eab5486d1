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

impl v1::Paused {
    /// The first pause, and then the later ones in their order.
    pub fn all(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.later)
    }

    /// Whether the caller of `other` has already paused with the same reason.
    pub fn includes(&self, other: &Self) -> bool {
        self.all()
            .any(|pause| pause.client == other.client && pause.reason == other.reason)
    }
}

impl v1::Payment {
    /// The run of its request, if it was requested.
    pub fn run_id(&self) -> Option<v1::RunId> {
        let request = self.request.as_ref()?;
        Some(v1::RunId {
            requested_by: request.requested_by.clone(),
            expires_ms: request.expires_ms,
        })
    }
}

impl v1::Ballot {
    /// Whether the ballot was collected. A day after a ballot ends, only its final state is kept.
    pub fn is_collected(&self) -> bool {
        self.trustees.is_empty()
    }
}
