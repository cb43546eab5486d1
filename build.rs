//! Compiles `proto/` for the two crates that hold generated code, without a
//! system `protoc`: `quorate-wire` gets the plain messages, which the pure crates
//! may use, and `quorate-grpc` the gRPC services over those same messages.

use std::{env, error::Error, fs, path::Path, path::PathBuf};

use prost::Message as _;

fn main() -> Result<(), Box<dyn Error>> {
    let root = Path::new(&env::var("CARGO_MANIFEST_DIR")?)
        .join("../../..")
        .canonicalize()?;
    let include = root.join("proto");
    let mut files: Vec<PathBuf> = fs::read_dir(include.join("quorate/v1"))?
        .map(|entry| entry.map(|e| e.path()))
        .collect::<Result<_, _>>()?;
    files.retain(|path| path.extension().is_some_and(|e| e == "proto"));
    files.sort();
    println!("cargo:rerun-if-changed={}", include.display());
    println!("cargo:rerun-if-changed={}", root.join("build.rs").display());

    let descriptors = protox::compile(&files, [&include])?;
    let builder = tonic_prost_build::configure();
    if env::var("CARGO_PKG_NAME")? == "quorate-wire" {
        // A batch is one buffer from the socket to the disk and to all peers.
        let messages = descriptors.file.iter().flat_map(|file| &file.message_type);
        let shared =
            messages.filter(|it| it.name().starts_with("Pbft") || it.name() == "AddNotesRequest");
        shared
            .fold(builder, |builder, it| {
                builder.bytes(format!(".quorate.v1.{}", it.name()))
            })
            // prost does not derive these for a message with a list of messages, but clients use them.
            // `released_traits.rs` in `quorate-client` finds each message that needs a line here.
            .message_attribute(".quorate.v1.Warning", "#[derive(Eq, Hash)]")
            .message_attribute(".quorate.v1.ItemError", "#[derive(Eq, Hash)]")
            .message_attribute(".quorate.v1.PolicyRuling", "#[derive(Eq, Hash)]")
            .message_attribute(".quorate.v1.Paused", "#[derive(Eq, Hash)]")
            .message_attribute(".quorate.v1.PauseResponse", "#[derive(Eq, Hash)]")
            .message_attribute(".quorate.v1.RulesForecast", "#[derive(Eq, Hash)]")
            .message_attribute(".quorate.v1.RulesProposal", "#[derive(Eq, Hash)]")
            .message_attribute(".quorate.v1.ProposeRulesResponse", "#[derive(Eq, Hash)]")
            .build_client(false)
            .build_server(false)
            .compile_fds(descriptors)?;
    } else {
        let out = PathBuf::from(env::var("OUT_DIR")?);
        fs::write(out.join("quorate.binpb"), descriptors.encode_to_vec())?;
        let mut bare = descriptors.clone();
        for file in &mut bare.file {
            file.source_code_info = None;
        }
        fs::write(out.join("bare.binpb"), bare.encode_to_vec())?;
        builder
            .extern_path(".quorate.v1", "::quorate_wire::v1")
            .compile_fds(descriptors)?;
    }
    Ok(())
}
