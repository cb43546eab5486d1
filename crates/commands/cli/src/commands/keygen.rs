//! `quorate keygen` creates a single key: a signing key, a key for the embedded ledger, or a
//! key for a public chain.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use quorate_chains::LedgerKey;
use quorate_crypto::{EthereumKey, SigningKey, key};
use quorate_signer::{Curve, KeySource};
use serde_json::json;

use crate::failure::{Failure, Outcome};
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate keygen -o vote.key
  quorate keygen -o node.key --json
  quorate keygen --kind chain -o chain.key       the ledger key for [chain] key_path
  quorate keygen --kind bitcoin -o chain.key     a trustee's chain key for Bitcoin
  quorate keygen --kind ethereum -o gas.json --password-file gas.pass    a wallet that pays for gas
  quorate keygen --kind ethereum \\
    --uri 'pkcs11:token=quorate;object=gas?module-path=/usr/lib/hsm.so&pin-source=/etc/quorate/pin'

To set up a trustee, use `quorate certs request` instead. It creates both signing keys, the
certificate request and the member record in one step. Use this command for keys that are kept
elsewhere, for example on a client that signs its own votes.";

/// Create a key, in a file that only its owner can read or in a PKCS#11 token
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct KeygenArgs {
    /// The file to write the key to. An existing file is never overwritten
    #[arg(short, long, value_name = "FILE", required_unless_present = "uri")]
    output: Option<PathBuf>,

    /// Generate the key in a PKCS#11 token instead. For a key that exists there, in AWS KMS or in
    /// Azure Key Vault, only show its public key or address
    #[arg(long, value_name = "URI", conflicts_with_all = ["output", "password_file"])]
    uri: Option<String>,

    /// The kind of key
    #[arg(long, visible_alias = "chain", value_enum, default_value_t = Kind::Signing)]
    kind: Kind,

    /// A file whose first line is a password. An Ethereum, Bitcoin or Cosmos key is then written
    /// as an encrypted keystore
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// A vote key or a node key: Ed25519, PKCS#8 PEM
    Signing,
    /// The key of the account on the embedded ledger. All nodes that submit share this key
    Chain,
    /// An Ethereum key, for a node's gas wallet or as a trustee's chain key
    Ethereum,
    /// A trustee's chain key for Bitcoin. Its file has the same form as an Ethereum key's
    Bitcoin,
    /// A trustee's chain key for Cosmos, in that form too
    Cosmos,
    /// A Solana keypair, for a node's gas wallet or as a trustee's chain key
    Solana,
}

const ONLY_A_NAME: &str = "This address only names the key in the rules. Send no money to it.";

async fn in_hardware(source: &KeySource, kind: Kind, out: Out) -> Outcome {
    let curve = match kind {
        Kind::Signing | Kind::Solana => Curve::Ed25519,
        Kind::Ethereum | Kind::Bitcoin | Kind::Cosmos => Curve::Secp256k1,
        Kind::Chain => {
            return Err(
                Failure::usage("the key of the embedded ledger must be in a file")
                    .hint("for a trustee's chain key, use --kind ethereum"),
            );
        }
    };
    let is_new = source.generate_if_missing(curve).await?;
    let (field, public) = match kind {
        Kind::Signing => (
            "public_key",
            hex::encode(&source.find_statement_key().await?.public_key().bytes),
        ),
        _ => (
            "address",
            source.find_chain_key(curve, None).await?.id().to_string(),
        ),
    };
    out.json_pretty(&json!({ "uri": source.to_string(), "generated": is_new, field: public }));
    out.line(format!(
        "private key  {source} ({})",
        if is_new { "new" } else { "existed already" }
    ));
    out.line(format!("{:<12} {public}", field.replace('_', " ")));
    if matches!(kind, Kind::Bitcoin | Kind::Cosmos) {
        out.line(ONLY_A_NAME);
    }
    Ok(())
}

pub(crate) async fn run(args: KeygenArgs, out: Out) -> Outcome {
    if let Some(source) = crate::keys::uri("--uri", args.uri.as_ref())? {
        return in_hardware(&source, args.kind, out).await;
    }
    let output = args.output.unwrap_or_default();
    if quorate_signer::KeyUri::is_meant(&output.to_string_lossy()) {
        return Err(Failure::usage("--output must name a file").hint("use --uri"));
    }
    let is_account_key = matches!(args.kind, Kind::Ethereum | Kind::Bitcoin | Kind::Cosmos);
    if args.password_file.is_some() && !is_account_key {
        return Err(Failure::usage(
            "only an Ethereum key, a Bitcoin key or a Cosmos key can have a password",
        )
        .hint("add --kind ethereum, or remove --password-file"));
    }
    let kept = format!(
        "private key  {} (mode 0600; keep it secret, because anyone who has the file can use the \
         key)",
        output.display()
    );
    if args.kind == Kind::Chain {
        LedgerKey::generate()
            .and_then(|key| key.write_new(&output))
            .map_err(Failure::failed)?;
        out.json_pretty(&json!({ "file": output, "kind": "chain" }));
        out.line(kept);
        return Ok(());
    }
    if args.kind != Kind::Signing {
        let kind = format!("{:?}", args.kind).to_lowercase();
        let address = if is_account_key {
            let key = EthereumKey::generate().map_err(Failure::failed)?;
            key.write_new(&output, args.password_file.as_deref())
                .map_err(Failure::failed)?;
            key.address().to_string()
        } else {
            SigningKey::generate()
                .and_then(|it| it.write_keypair(&output))
                .map_err(Failure::failed)?;
            KeySource::file(output.clone())
                .find_chain_key(Curve::Ed25519, None)
                .await?
                .id()
                .to_string()
        };
        out.json_pretty(&json!({ "file": output, "kind": kind, "address": address }));
        out.line(kept);
        out.line(format!("address      {address}"));
        if matches!(args.kind, Kind::Bitcoin | Kind::Cosmos) {
            out.line(ONLY_A_NAME);
        }
        return Ok(());
    }
    let public = key::keygen(&output).map_err(Failure::failed)?;
    let (key, peer_id) = (hex::encode(&public.bytes), public.peer_id());
    out.json_pretty(&json!({
        "file": output,
        "kind": "signing",
        "scheme": "ED25519",
        "public_key": key,
        "peer_id": peer_id.to_string(),
    }));
    out.line(kept);
    out.line(format!("public key   {key}"));
    out.line(format!("peer id      {peer_id}"));
    Ok(())
}
