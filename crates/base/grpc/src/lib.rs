//! The generated gRPC clients and servers of `proto/quorate/v1`, and their descriptor set. They use
//! the messages of `quorate-wire`.

mod raw;

pub use raw::RawCodec;

/// Package `quorate.v1`: client and server of `VoteService`.
#[allow(missing_docs, clippy::all, rustdoc::all)]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/quorate.v1.rs"));
}

/// The encoded `FileDescriptorSet` of `proto/`, as gRPC reflection serves it.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/quorate.binpb"));

/// The same without comments and source positions, which would take most of the time to decode.
pub const BARE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/bare.binpb"));

/// The metadata key under which a call names the cluster that it expects, in hexadecimal.
pub const CLUSTER_HEADER: &str = "quorate-cluster-id";

/// The metadata key under which a call names the session of the person for whom it is made.
pub const SESSION_HEADER: &str = "quorate-session";

/// The metadata key under which a call says how many milliseconds it has waited in queues. A stop that
/// its caller has made in that time has overtaken it.
pub const QUEUED_HEADER: &str = "quorate-queued-ms";
