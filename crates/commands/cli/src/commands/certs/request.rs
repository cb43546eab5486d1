//! `quorate certs request` creates everything that a trustee makes on its own machine: its keys,
//! its certificate request, its member record and its own CA.

use std::path::{Path, PathBuf};

use clap::Args;
use quorate_crypto::{FileError, file, write_member};
use quorate_protocol::NodeId;
use quorate_protocol::advice::{Command, shell_word};
use quorate_protocol::chain_key::ChainKey;
use quorate_protocol::command;
use quorate_tls::pki::{self, NodeFiles, Request, Requested, Validity};
use serde_json::json;

use super::print_files;
use crate::chains::Chain;
use crate::failure::{Failure, Outcome};
use crate::keys::{KeyArgs, TrusteeKeys};
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate certs request --cluster bridge --node-id node1 --san node1.example.org
For a cluster that pays on Ethereum, with a new chain key or with an existing one:
  quorate certs request --cluster bridge --node-id node1 --chain ethereum \\
    --chain-password-file node1-chain.pass
  quorate certs request --cluster bridge --node-id node1 --chain ethereum --chain-key mine.json \\
    --chain-password-file mine.pass
For a cluster that pays on Bitcoin, and likewise on Cosmos and Solana:
  quorate certs request --cluster bridge --node-id node1 --chain bitcoin
With an Ethereum key that a Web3Signer holds:
  quorate certs request --cluster bridge --node-id node1 --chain ethereum \\
    --chain-signer https://signer.example.org --chain-address 0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed

The chain key makes the trustee an owner of the paying account. If you give a password, a new
chain key is written as an encrypted keystore, in the format that wallets use. Otherwise it is
written unencrypted, to a file that only its owner can read.";

/// Create a trustee's keys, its certificate request, its member record and its own CA
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct RequestArgs {
    /// The cluster's name
    #[arg(long, value_name = "NAME")]
    cluster: String,

    /// The trustee's id: 1 to 63 characters from a-z 0-9 _ -
    #[arg(long, value_name = "ID")]
    node_id: NodeId,

    /// An additional host name or IP address of the node. The request always includes localhost,
    /// 127.0.0.1, ::1 and the trustee's id
    #[arg(long, value_name = "HOST|IP")]
    san: Vec<String>,

    /// The directory to write the files to
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,

    /// Where the cluster pays. On a public chain, each trustee also needs a chain key
    #[arg(long, value_enum, default_value_t = Chain::Ledger)]
    chain: Chain,

    #[command(flatten)]
    keys: KeyArgs,
}

pub(super) async fn request(args: RequestArgs, out: Out) -> Outcome {
    if args.chain.signs_digests() {
        args.keys.check_signs_digests(&args.chain.to_string())?;
    }
    let keys = args.keys.locate(
        &args.dir,
        (&args.cluster, &args.node_id),
        None,
        args.chain.curve(),
    )?;
    let files = NodeFiles::in_dir(&args.dir, &args.node_id);
    let new: Vec<_> = keys
        .new_chain_file()
        .into_iter()
        .chain(files.of_request().map(PathBuf::as_path))
        .collect();
    if let Some(file) = new.iter().find(|file| file.exists()) {
        let failure = Failure::failed(FileError::Exists(file.into()));
        return Err(match keys.new_chain_file() == Some(file) {
            true => failure.hint(format!(
                "to continue with the existing chain key, add --chain-key {}",
                shell_word(&file.to_string_lossy())
            )),
            false => failure,
        });
    }
    let had_dir = args.dir.exists();
    let (made, address) = make(&args, &keys).await.inspect_err(|_| {
        // The new keys can be removed safely, because nothing about them has been published.
        for file in new {
            let _ = std::fs::remove_file(file);
        }
        if !had_dir {
            let _ = std::fs::remove_dir(&args.dir);
        }
    })?;
    let chain_file = keys.chain.as_ref().and_then(|key| key.path());
    out.json_pretty(&json!({
        "node_id": args.node_id.to_string(), "sans": made.sans,
        "csr": files.csr, "member": files.member, "vote_key": keys.vote.to_string(),
        "node_key": keys.node.to_string(), "tls_key": files.key,
        "clients_ca_cert": files.clients_ca_cert, "clients_ca_key": files.clients_ca_key,
        "chain_key": chain_file, "chain_address": address.map(|address| address.to_string()),
    }));
    let mut listed: Vec<(&str, &Path)> = vec![
        ("vote key (secret)", &files.vote_key),
        ("node key (secret)", &files.node_key),
        ("TLS key (secret)", &files.key),
        ("own CA", &files.clients_ca_cert),
        ("own CA's key (secret)", &files.clients_ca_key),
        ("request", &files.csr),
        ("member record", &files.member),
    ];
    listed.extend(chain_file.map(|file| ("chain key (secret)", file)));
    // Keys in a token have no file.
    listed.retain(|(_, file)| file.exists());
    print_files(out, &listed);
    out.line(format!("names in the request: {}", made.sans.join(", ")));
    if let Some((address, advice)) = address.zip(keys.backup_advice()) {
        out.line(format!(
            "chain address: {address}, which will be an owner of the paying account\n{advice}"
        ));
    }
    out.line("In the node's configuration, set:");
    for (key, value) in keys.settings() {
        // A signer's URL may hold a password.
        out.line(if key.ends_with("_url") {
            format!("  {key}")
        } else {
            format!("  {key} = {value}")
        });
    }
    let sans = super::extra_sans(&args.node_id, &made.sans);
    out.line(format!(
        "Next: send {} to the holder of the cluster CA, who runs\n  {}\n\
         Also send {} to the person who creates the rules with\n  {}",
        files.csr.display(),
        command!(
            "quorate certs sign --node-id {} --san {}",
            args.node_id,
            sans
        )
        .line(),
        files.member.display(),
        rules_init(&args).line()
    ));
    Ok(())
}

/// The command that creates the rules of the cluster for which the request was made.
fn rules_init(args: &RequestArgs) -> Command {
    if args.chain.takes("--network") {
        command!(
            "quorate rules init --cluster {} --chain {} --network NAME --endpoint URL \
             --protocol latest --threshold T --members DIR -o genesis.rules",
            args.cluster,
            args.chain.flag()
        )
    } else if args.chain.takes("--chain-id") {
        command!(
            "quorate rules init --cluster {} --chain-id N --endpoint URL \
             --protocol latest --threshold T --members DIR -o genesis.rules",
            args.cluster
        )
    } else {
        command!(
            "quorate rules init --cluster {} --chain {} \
             --protocol latest --threshold T --members DIR -o genesis.rules",
            args.cluster,
            args.chain.flag()
        )
    }
}

async fn make(
    args: &RequestArgs,
    keys: &TrusteeKeys<'_>,
) -> Outcome<(Requested, Option<ChainKey>)> {
    file::create_private_dir(&args.dir).map_err(Failure::failed)?;
    let (member, address) = keys.enrol().await?;
    let request = Request {
        dir: args.dir.clone(),
        cluster_name: args.cluster.clone(),
        node_id: args.node_id.clone(),
        sans: args.san.clone(),
        authority_validity: Validity::authority(),
    };
    let made = pki::request_certificate(&request).map_err(Failure::failed)?;
    write_member(&args.dir, &args.node_id, &member).map_err(Failure::failed)?;
    Ok((made, address))
}
