//! `quorate certs request` creates everything that a trustee makes on its own machine: its keys,
//! its certificate request, its member record and its own CA.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use quorate_chain::ethereum::{BadEndpoint, Signer, Web3Signer};
use quorate_crypto::member::{begin_member_record, chain_message};
use quorate_crypto::{EthereumKey, EthereumKeyError, FileError, SigningKey, file};
use quorate_protocol::NodeId;
use quorate_protocol::evm::ChainAddress;
use quorate_tls::pki::{self, Request, Requested, Validity};
use serde_json::json;

use super::print_files;
use crate::failure::{Failure, Outcome};
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate certs request --cluster bridge --node-id node1 --san node1.example.org
For a cluster that pays on Ethereum, with a new chain key or with an existing one:
  quorate certs request --cluster bridge --node-id node1 --chain ethereum \\
    --chain-password-file node1-chain.pass
  quorate certs request --cluster bridge --node-id node1 --chain ethereum --chain-key mine.json \\
    --chain-password-file mine.pass
With a chain key that a Web3Signer holds:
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

    /// Create post-quantum keys, which combine Ed25519 and ML-DSA-87
    #[arg(long)]
    hybrid: bool,

    /// Where the cluster pays. On Ethereum, each trustee also needs a chain key to approve payments
    #[arg(long, value_enum, default_value_t = ChainArg::Ledger)]
    chain: ChainArg,

    /// Use an existing chain key: a keystore, or a file with 64 hexadecimal digits
    #[arg(long, value_name = "FILE")]
    chain_key: Option<PathBuf>,

    /// A file whose first line is the chain key's password
    #[arg(long, value_name = "FILE")]
    chain_password_file: Option<PathBuf>,

    /// The URL of a Web3Signer that holds the chain key, instead of a key file
    #[arg(
        long,
        value_name = "URL",
        requires = "chain_address",
        conflicts_with_all = ["chain_key", "chain_password_file"]
    )]
    chain_signer: Option<String>,

    /// The address of the key that the Web3Signer should use
    #[arg(long, value_name = "0xADDRESS", requires = "chain_signer")]
    chain_address: Option<ChainAddress>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ChainArg {
    /// On the embedded ledger
    Ledger,
    /// On Ethereum, from an account that the trustees own
    Ethereum,
    /// On no chain, because the cluster only issues decision certificates
    None,
}

/// A trustee's chain key, and where it is.
struct ChainKey {
    signer: Box<dyn Signer>,
    place: KeySource,
}

/// Where a chain key comes from.
enum KeySource {
    /// A file that this command has just created.
    New(PathBuf),
    /// A file that already existed.
    File(PathBuf),
    /// A signer on another machine.
    Elsewhere,
}

impl ChainKey {
    fn file(&self) -> Option<&Path> {
        match &self.place {
            KeySource::New(file) | KeySource::File(file) => Some(file),
            KeySource::Elsewhere => None,
        }
    }
}

pub(super) async fn request(args: RequestArgs, out: Out) -> Outcome {
    let chain = chain_key(&args)?;
    let made = make(&args, chain.as_ref()).await.inspect_err(|_| {
        // The new key can be removed safely, because its address has not been published.
        if let Some(KeySource::New(file)) = chain.as_ref().map(|chain| &chain.place) {
            let _ = std::fs::remove_file(file);
        }
    })?;
    let files = made.files;
    let chain_file = chain.as_ref().and_then(ChainKey::file);
    let address = chain.as_ref().map(|chain| chain.signer.address());
    out.json_pretty(&json!({
        "node_id": args.node_id.to_string(), "sans": made.sans,
        "csr": files.csr, "member": files.member, "vote_key": files.vote_key,
        "node_key": files.node_key, "tls_key": files.key,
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
    print_files(out, &listed);
    out.line(format!("names in the request: {}", made.sans.join(", ")));
    if let Some(address) = address {
        let password = args.chain_password_file.as_deref();
        out.line(advice(address, chain_file, password));
    }
    out.line(format!(
        "Next: send {} to the holder of the cluster CA, who runs\n  \
         quorate certs sign --node-id {}{}\n\
         Also send {} to the person who creates the rules with\n  \
         quorate rules init --cluster {}{} …",
        files.csr.display(),
        args.node_id,
        super::san_flags(&args.node_id, &made.sans),
        files.member.display(),
        args.cluster,
        match address {
            Some(_) => " --chain-id <N> --endpoint <URL>",
            None => "",
        }
    ));
    Ok(())
}

async fn make(args: &RequestArgs, chain: Option<&ChainKey>) -> Outcome<Requested> {
    let key = || {
        SigningKey::generate()
            .and_then(|key| if args.hybrid { key.hybrid() } else { Ok(key) })
            .map_err(Failure::failed)
    };
    let (vote_key, node_key) = (key()?, key()?);
    let (cluster, node_id) = (&args.cluster, &args.node_id);
    let address = chain.map(|chain| chain.signer.address());
    let member = begin_member_record(cluster, node_id, &vote_key, &node_key, address);
    let mut member = member.map_err(Failure::failed)?;
    if let Some(chain) = chain {
        let signature = chain.signer.sign(&chain_message(&member)).await;
        member.chain_signature = signature.map_err(Failure::failed)?.into();
    }
    let request = Request {
        dir: args.dir.clone(),
        cluster_name: cluster.clone(),
        node_id: node_id.clone(),
        sans: args.san.clone(),
        authority_validity: Validity::authority(),
    };
    pki::request_with(&request, &vote_key, &node_key, &member).map_err(Failure::failed)
}

/// Loads the chain key or creates one. A new key is on disk before its address is published.
fn chain_key(args: &RequestArgs) -> Outcome<Option<ChainKey>> {
    let password = args.chain_password_file.as_deref();
    if args.chain != ChainArg::Ethereum {
        let given = args.chain_key.is_some() || password.is_some() || args.chain_signer.is_some();
        return match given {
            false => Ok(None),
            true => Err(Failure::usage(
                "a chain key is only used in a cluster that pays on Ethereum",
            )
            .hint("add --chain ethereum, or remove the chain key options")),
        };
    }
    if let (Some(url), Some(address)) = (&args.chain_signer, args.chain_address) {
        // It may hold a password, so no error repeats it.
        let endpoint = url.parse().map_err(|e: BadEndpoint| {
            Failure::named("BAD_ENDPOINT", format!("--chain-signer: {e}"))
        })?;
        let signer = Web3Signer::new(endpoint, address, None).map_err(Failure::failed)?;
        return Ok(Some(ChainKey {
            signer: Box::new(signer),
            place: KeySource::Elsewhere,
        }));
    }
    let (key, place) = match &args.chain_key {
        Some(file) => {
            let key = EthereumKey::read(file, password).map_err(|e| match e {
                EthereumKeyError::NoPassword(_) => {
                    Failure::usage(&e).hint("add --chain-password-file <FILE>")
                }
                _ => Failure::usage(&e),
            })?;
            (key, KeySource::File(file.clone()))
        }
        None => new_key(args, password)?,
    };
    Ok(Some(ChainKey {
        signer: Box::new(key),
        place,
    }))
}

fn new_key(args: &RequestArgs, password: Option<&Path>) -> Outcome<(EthereumKey, KeySource)> {
    let end = if password.is_some() { "json" } else { "key" };
    let file = args.dir.join(format!("{}-chain.{end}", args.node_id));
    file::create_private_dir(&args.dir).map_err(Failure::failed)?;
    let key = EthereumKey::generate().map_err(Failure::failed)?;
    key.write_new(&file, password).map_err(|e| match e {
        EthereumKeyError::File(FileError::Exists(_)) => Failure::failed(&e).hint(format!(
            "to continue with the existing chain key, add --chain-key {}",
            file.display()
        )),
        _ => Failure::failed(&e),
    })?;
    Ok((key, KeySource::New(file)))
}

/// Tells the trustee how to back up and configure its chain key.
fn advice(address: ChainAddress, file: Option<&Path>, password: Option<&Path>) -> String {
    let lost = "if too many trustees lose their chain keys, nobody can pay from the account any \
         more, and its money is lost";
    let (what, keys) = match (file, password) {
        (Some(file), Some(password)) => (
            format!(
                "Back up {} and {} in separate places",
                file.display(),
                password.display()
            ),
            "chain_key_path and chain_password_path",
        ),
        (Some(file), None) => (format!("Back up {}", file.display()), "chain_key_path"),
        (None, _) => (
            "Make sure that the signer's key is backed up".to_owned(),
            "chain_signer_url",
        ),
    };
    format!(
        "chain address: {address}, which will be an owner of the paying account\n\
         {what}: {lost}.\n\
         In the node's configuration, set [keys] {keys}."
    )
}
