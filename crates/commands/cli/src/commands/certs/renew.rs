//! `quorate certs renew` issues a new TLS certificate to the holder of an existing one.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use quorate_protocol::NodeId;
use quorate_protocol::advice::shell_word;
use quorate_protocol::command;
use quorate_tls::Role;
use quorate_tls::pki::{self, LEAF_DAYS, NodeFiles, Renew, RequestAgain, Validity};
use serde_json::json;

use super::{facts_json, print_files};
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::{Out, clock};
use crate::setup_dirs::Home;

/// Renew a TLS certificate, with the same key or a new one
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  quorate certs renew certs/node1.crt                at the cluster CA: keep the same key
  quorate certs renew certs/app.crt --new-key        at the trustee: also create a new key
  quorate certs renew node1.crt --new-key --dir .    at the trustee, without the cluster CA: create
                                                     a new key and a request for `certs sign`

A running node loads the new files within a second, and keeps its connections.")]
pub(super) struct RenewArgs {
    /// The certificate of a node, a client or an operator. It may already have expired
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// The directory of the CA that issued the certificate [default: the certificate's directory]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,

    /// Also create a new key
    #[arg(long)]
    new_key: bool,

    /// The file to write the new certificate to [default: replace FILE]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,

    /// How many days the new certificate is valid
    #[arg(long, default_value_t = LEAF_DAYS, value_parser = clap::value_parser!(u64).range(1..=3650))]
    days: u64,
}

pub(super) fn renew(args: RenewArgs, out: Out) -> Outcome {
    let (role, node_id) = super::whose(&args.file)?;
    let beside = args.file.parent().unwrap_or(Path::new("")).to_owned();
    let dir = args.dir.clone().unwrap_or(beside);
    let issuer = super::Issuer::of(role, &node_id, &dir);
    let output = args.output.clone().unwrap_or_else(|| args.file.clone());
    if !issuer.key.exists() {
        if role == Role::Node && args.new_key {
            return ask_again(&args, &dir, &node_id, out);
        }
        let at = match role {
            Role::Node => {
                "on the machine that has the cluster CA (or add --new-key to create a request \
                 for that CA)"
            }
            Role::Reader | Role::Requester | Role::Approver | Role::Client | Role::Operator => {
                "on the machine that has the trustee's own CA"
            }
        };
        let text = format!("the CA's key {} does not exist", issuer.key.display());
        return Err(Failure::usage(text).hint(format!(
            "run this command {at}, and give the CA's directory with --dir DIR"
        )));
    }
    let key = output.with_extension("key");
    let facts = pki::renew(&Renew {
        cert: args.file.clone(),
        ca_cert: issuer.cert,
        ca_key: issuer.key,
        crl: Some(issuer.crl).filter(|crl| crl.exists()),
        memories: Home::beside(&dir.join("config.toml")).revocation_memories(),
        new_key: args.new_key.then(|| key.clone()),
        out: output.clone(),
        validity: Validity::days(SystemTime::now(), args.days),
    })
    .map_err(Failure::failed)?;
    out.json_pretty(&json!({
        "cert": output,
        "key": args.new_key.then_some(&key),
        "csr": null,
        "facts": facts_json(&facts),
    }));
    let mut made = vec![("certificate", output.as_path())];
    if args.new_key {
        made.push(("its new key (secret)", &key));
    }
    print_files(out, &made);
    out.line(format!(
        "valid until            {}",
        clock(facts.not_after_ms)
    ));
    out.line(
        "Next: install the certificate where it is used. A running node loads it within a second",
    );
    Ok(())
}

/// Creates a new key and a certificate request, for a cluster CA on another machine.
fn ask_again(args: &RenewArgs, dir: &Path, node_id: &NodeId, out: Out) -> Outcome {
    let next = |end: &str| dir.join(format!("{node_id}-next.{end}"));
    let (key, csr, cert) = (next("key"), next("csr"), next("crt"));
    let sans = pki::request_again(&RequestAgain {
        cert: args.file.clone(),
        key: key.clone(),
        csr: csr.clone(),
    })
    .map_err(Failure::failed)?;
    out.json_pretty(&json!({ "cert": null, "key": key, "csr": csr, "sans": sans }));
    print_files(out, &[("new key (secret)", &key), ("request", &csr)]);
    let files = NodeFiles::in_dir(dir, node_id);
    let sign = command!(
        "quorate certs sign --node-id {} --csr {} -o {} --san {}",
        node_id,
        format!("{node_id}-next.csr"),
        format!("{node_id}-next.crt"),
        super::extra_sans(node_id, &sans)
    );
    let quoted = |path: &Path| shell_word(&files::absolute(path).to_string_lossy());
    out.line(format!(
        "names in the request: {}\n\
         Next: send {} to the holder of the cluster CA, who runs\n  \
         {}\n\
         When you have received {}, install the new key and certificate:\n  \
         mv {} {} && mv {} {}",
        sans.join(", "),
        csr.display(),
        sign.line(),
        cert.display(),
        quoted(&key),
        quoted(&files.key),
        quoted(&cert),
        quoted(&files.cert),
    ));
    Ok(())
}
