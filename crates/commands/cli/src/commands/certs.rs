//! `quorate certs` manages TLS certificates. It creates the cluster CA and a trustee's keys, and it
//! issues, renews, revokes and inspects the certificates of nodes, clients and operators.

mod renew;
mod request;
mod revoke;

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::{Args, Subcommand, ValueEnum};
use quorate_protocol::NodeId;
use quorate_protocol::command;
use quorate_tls::Role;
use quorate_tls::identity::PersonRole;
use quorate_tls::pki::{
    self, AUTHORITY_DAYS, CertFacts, InitCa, Issue, LEAF_DAYS, NodeFiles, SignRequest, Validity,
    Verify,
};
use serde_json::{Value, json};

use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::{Out, ago, clock, clock_ms};

const EXAMPLES: &str = "\
Examples, in the order in which you set up a cluster:
  quorate certs init --cluster bridge                    once: create the cluster CA
  quorate certs request --cluster bridge --node-id node1       each trustee, on its own machine
  quorate certs sign --node-id node1                     at the cluster CA, for each trustee
  quorate rules init --cluster bridge -t 4 --members certs/ -o genesis.rules --protocol latest
  quorate certs issue --node-id node1 --name app         each trustee, for a client of its node
  quorate certs show certs/node1.crt
  quorate certs verify certs/node1.crt --ca certs/ca.crt
and later:
  quorate certs renew certs/node1.crt
  quorate certs revoke certs/node5.crt
  quorate certs crl --renew

TLS certificates only secure connections. Votes and decisions are signed with the keys that are
listed in the rules.";

/// Create, renew, revoke, show and verify TLS certificates
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct CertsArgs {
    #[command(subcommand)]
    command: CertsCommand,
}

#[derive(Debug, Subcommand)]
enum CertsCommand {
    Init(InitArgs),
    Request(Box<request::RequestArgs>),
    Sign(SignArgs),
    Issue(IssueArgs),
    Renew(renew::RenewArgs),
    Revoke(revoke::RevokeArgs),
    Crl(revoke::CrlArgs),
    Show(ShowArgs),
    Verify(VerifyArgs),
}

/// Create the cluster CA, which issues the nodes' TLS certificates
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  quorate certs init --cluster bridge --dir certs")]
struct InitArgs {
    /// The cluster's name: 1 to 63 characters from a-z 0-9 -
    #[arg(long, value_name = "NAME")]
    cluster: String,

    /// The directory to write ca.crt and ca.key to
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,

    /// How many days the CA is valid
    #[arg(long, default_value_t = AUTHORITY_DAYS, value_parser = clap::value_parser!(u64).range(1..=36_500))]
    days: u64,
}

/// Sign a node's certificate request with the cluster CA
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  quorate certs sign --node-id node1 --csr node1.csr --dir certs"
)]
struct SignArgs {
    /// The trustee that the request must belong to
    #[arg(long, value_name = "ID")]
    node_id: NodeId,

    /// The certificate request [default: <dir>/<node-id>.csr]
    #[arg(long, value_name = "FILE")]
    csr: Option<PathBuf>,

    /// A host name or IP address that the request is allowed to contain
    #[arg(long, value_name = "HOST|IP")]
    san: Vec<String>,

    /// The directory that contains the cluster CA
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,

    /// The file to write the certificate to [default: <dir>/<node-id>.crt]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,

    /// How many days the certificate is valid
    #[arg(long, default_value_t = LEAF_DAYS, value_parser = clap::value_parser!(u64).range(1..=3650))]
    days: u64,
}

/// Create a key and a TLS certificate for a client or an operator, signed by the trustee's own CA
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  quorate certs issue --node-id node1 --name app
  quorate certs issue --node-id node1 --name billing --role requester
  quorate certs issue --node-id node1 --name alice --role operator --output-dir alice/")]
struct IssueArgs {
    /// The trustee whose node the certificate gives access to
    #[arg(long, value_name = "ID")]
    node_id: NodeId,

    /// The name of the client or operator: 1 to 63 characters from A-Z a-z 0-9 . _ -
    #[arg(long, value_name = "NAME")]
    name: String,

    /// The role, which decides what the holder may do
    #[arg(long, value_enum, default_value_t = RoleArg::Client)]
    role: RoleArg,

    /// The directory that contains the trustee's own CA
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,

    /// The directory to write <name>.crt and <name>.key to [default: <dir>]
    #[arg(short, long, value_name = "DIR")]
    output_dir: Option<PathBuf>,

    /// How many days the certificate is valid
    #[arg(long, default_value_t = LEAF_DAYS, value_parser = clap::value_parser!(u64).range(1..=3650))]
    days: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum RoleArg {
    /// May only read
    Reader,
    /// May read, and request payments
    Requester,
    /// May read, request payments, and approve or decline requests
    Approver,
    /// May do what an approver may, and submit votes directly
    Client,
    /// May do what a client may, and administer the node
    Operator,
}

/// Show the contents of a TLS certificate, without verifying it
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  quorate certs show certs/node1.crt")]
struct ShowArgs {
    /// The certificate file
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

/// Verify a TLS certificate in the same way as a node does
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  quorate certs verify certs/node1.crt --ca certs/ca.crt
  quorate certs verify certs/app.crt --ca certs/node1-clients-ca.crt")]
struct VerifyArgs {
    /// The certificate file
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// The CA certificate: the cluster CA for a node, or the trustee's own CA for a client or an
    /// operator
    #[arg(long, value_name = "FILE")]
    ca: PathBuf,

    /// A certificate revocation list from that CA
    #[arg(long, value_name = "FILE")]
    crl: Option<PathBuf>,
}

pub(crate) async fn run(args: CertsArgs, out: Out) -> Outcome {
    match args.command {
        CertsCommand::Init(args) => init(args, out),
        CertsCommand::Request(args) => request::request(*args, out).await,
        CertsCommand::Sign(args) => sign(args, out),
        CertsCommand::Issue(args) => issue(args, out),
        CertsCommand::Renew(args) => renew::renew(args, out),
        CertsCommand::Revoke(args) => revoke::revoke(args, out),
        CertsCommand::Crl(args) => revoke::crl(args, out),
        CertsCommand::Show(args) => {
            let facts = pki::show(&files::read(&args.file)?).map_err(|e| {
                Failure::usage(format!("{}: {e}", args.file.display()))
                    .hint("give a certificate in PEM format, as the `certs` commands write it")
            })?;
            print_facts(out, &facts);
            Ok(())
        }
        CertsCommand::Verify(args) => verify(&args, out),
    }
}

fn init(args: InitArgs, out: Out) -> Outcome {
    let cert = pki::init_cluster_ca(&InitCa {
        dir: args.dir.clone(),
        cluster_name: args.cluster.clone(),
        validity: Validity::days(SystemTime::now(), args.days),
    })
    .map_err(Failure::failed)?;
    let key = pki::cluster_ca_key(&args.dir);
    out.json_pretty(&json!({ "cert": cert, "key": key }));
    print_files(out, &[("cluster CA", &cert), ("its key", &key)]);
    out.line(format!(
        "Next: give {} to every trustee. Each trustee then runs this with its own id:\n  {}",
        cert.display(),
        command!(
            "quorate certs request --cluster {} --node-id ID",
            args.cluster
        )
        .line()
    ));
    Ok(())
}

/// Those names of a request that `certs sign` accepts only with `--san`.
fn extra_sans(node_id: &NodeId, names: &[String]) -> Vec<String> {
    let usual = pki::default_sans(node_id);
    let others = names.iter().filter(|name| !usual.contains(name));
    others.cloned().collect()
}

fn sign(args: SignArgs, out: Out) -> Outcome {
    let files = NodeFiles::in_dir(&args.dir, &args.node_id);
    let output = args.output.unwrap_or(files.cert);
    pki::sign_request(&SignRequest {
        ca_dir: args.dir,
        csr: args.csr.unwrap_or(files.csr),
        node_id: args.node_id.clone(),
        sans: args.san,
        out: output.clone(),
        validity: Validity::days(SystemTime::now(), args.days),
    })
    .map_err(Failure::failed)?;
    out.json_pretty(&json!({ "node_id": args.node_id.to_string(), "cert": output }));
    print_files(out, &[("node certificate", &output)]);
    out.line(format!(
        "Next: send the certificate to {}, who sets [mtls] node_cert_path to it in the node's \
         configuration",
        args.node_id
    ));
    Ok(())
}

fn issue(args: IssueArgs, out: Out) -> Outcome {
    let issued = pki::issue(&Issue {
        trustee_dir: args.dir.clone(),
        node_id: args.node_id.clone(),
        role: match args.role {
            RoleArg::Reader => PersonRole::Reader,
            RoleArg::Requester => PersonRole::Requester,
            RoleArg::Approver => PersonRole::Approver,
            RoleArg::Client => PersonRole::Client,
            RoleArg::Operator => PersonRole::Operator,
        },
        name: args.name,
        out_dir: args.output_dir.unwrap_or(args.dir),
        validity: Validity::days(SystemTime::now(), args.days),
    })
    .map_err(Failure::failed)?;
    out.json_pretty(&json!({
        "node_id": args.node_id.to_string(), "cert": issued.cert, "key": issued.key,
    }));
    print_files(
        out,
        &[
            ("certificate", &issued.cert),
            ("its key (secret)", &issued.key),
        ],
    );
    let list = command!(
        "quorate list --endpoint HOST:PORT --cacert FILE --cert {} --key {}",
        issued.cert,
        issued.key
    );
    out.line(format!(
        "Next: try it with the address of {} and the cluster's ca.crt:\n  {}",
        args.node_id,
        list.line()
    ));
    Ok(())
}

fn verify(args: &VerifyArgs, out: Out) -> Outcome {
    let facts = pki::verify(&Verify {
        cert: args.file.clone(),
        ca: args.ca.clone(),
        crl: args.crl.clone(),
        now: SystemTime::now(),
    })
    .map_err(|e| Failure::failed(format!("{} failed verification: {e}", args.file.display())))?;
    out.line("verified: a node would accept this certificate");
    print_facts(out, &facts);
    Ok(())
}

/// Reads the role and the trustee from a certificate file.
fn whose(file: &Path) -> Outcome<(Role, NodeId)> {
    let named = pki::show(&files::read(file)?).and_then(|facts| facts.identity);
    let identity = named.map_err(|e| {
        Failure::usage(format!("{}: {e}", file.display()))
            .hint("give the certificate of a node, a client or an operator")
    })?;
    Ok((identity.role, identity.node_id))
}

/// The files of a CA.
#[derive(Debug, PartialEq, Eq)]
struct Issuer {
    cert: PathBuf,
    key: PathBuf,
    crl: PathBuf,
}

impl Issuer {
    fn cluster(dir: &Path) -> Self {
        Self {
            cert: pki::cluster_ca_cert(dir),
            key: pki::cluster_ca_key(dir),
            crl: pki::cluster_crl(dir),
        }
    }

    /// The CA that issues certificates for this role at this trustee.
    fn of(role: Role, node_id: &NodeId, dir: &Path) -> Self {
        if role == Role::Node {
            return Self::cluster(dir);
        }
        let files = NodeFiles::in_dir(dir, node_id);
        Self {
            cert: files.clients_ca_cert,
            key: files.clients_ca_key,
            crl: files.clients_ca_crl,
        }
    }
}

fn print_files(out: Out, files: &[(&str, &Path)]) {
    for (what, file) in files {
        out.line(format!("{what:<22} {}", file.display()));
    }
}

fn print_facts(out: Out, facts: &CertFacts) {
    out.json_pretty(&facts_json(facts));
    let now = clock_ms();
    let identity = match &facts.identity {
        Ok(identity) => identity.to_string(),
        Err(_) if facts.is_ca => format!("a CA: {}", facts.uris.join(", ")),
        Err(error) => error.to_string(),
    };
    let uses = match (facts.server_auth, facts.client_auth) {
        _ if facts.is_ca => "issues other certificates",
        (true, true) => "server and client",
        (true, false) => "server",
        (false, true) => "client",
        (false, false) => "neither server nor client",
    };
    let ips = facts.ips.iter().map(ToString::to_string);
    let names: Vec<_> = facts.dns.iter().cloned().chain(ips).collect();
    out.line(format!("identity  {identity}"));
    out.line(format!("subject   {}", facts.subject));
    out.line(format!("issuer    {}", facts.issuer));
    out.line(format!("serial    {}", facts.serial));
    out.line(format!("from      {}", clock(facts.not_before_ms)));
    out.line(format!(
        "until     {} ({})",
        clock(facts.not_after_ms),
        ago(facts.not_after_ms, now)
    ));
    if !names.is_empty() {
        out.line(format!("names     {}", names.join(", ")));
    }
    out.line(format!("use       {uses}"));
    out.line(format!("digest    {}", hex::encode(facts.digest)));
}

fn facts_json(facts: &CertFacts) -> Value {
    let identity = facts.identity.as_ref().ok();
    json!({
        "identity": identity.map(ToString::to_string),
        "role": identity.map(|identity| identity.role.as_str()),
        "subject": facts.subject,
        "issuer": facts.issuer,
        "serial": facts.serial.to_string(),
        "not_before_ms": facts.not_before_ms,
        "not_after_ms": facts.not_after_ms,
        "uris": facts.uris,
        "dns": facts.dns,
        "ips": facts.ips.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "is_ca": facts.is_ca,
        "server_auth": facts.server_auth,
        "client_auth": facts.client_auth,
        "digest": hex::encode(facts.digest),
    })
}
