//! `quorate certs revoke` adds TLS certificates to their CA's revocation list, and `quorate certs
//! crl` shows or renews that list.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use quorate_protocol::NodeId;
use quorate_protocol::command;
use quorate_tls::pki::{self, CRL_DAYS, CrlFacts, IssuedRecord, Revoke, Validity};
use quorate_tls::{Role, Serial};
use serde_json::{Value, json};

use super::{Issuer, whose};
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::{Out, ago, clock, clock_ms};
use crate::setup_dirs::{Home, is_founder_dir};

/// Revoke TLS certificates by adding them to their CA's revocation list
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  quorate certs revoke certs/node5.crt                 at the cluster CA: writes certs/ca.crl
  quorate certs revoke certs/app.crt                   at the trustee: certs/node1-clients-ca.crl
  quorate certs revoke --serial 4f2a… --node-id node1  if you do not have the certificate file

The command also revokes the earlier certificates of the same key. It warns of a later one, which
stays valid, and if the CA's record of issued certificates may lack one.

The command ends with the next step, because a revocation takes effect only at the nodes that have
the new list. Within a second after its list changes, a node closes all connections that use a
revoked certificate, and it keeps refusing that certificate even if the list is lost.")]
pub(super) struct RevokeArgs {
    /// The certificates to revoke, of nodes, clients or operators. All must be from the same CA
    #[arg(value_name = "FILE", required_unless_present = "serial")]
    files: Vec<PathBuf>,

    /// The serial number of a certificate whose file you do not have, as `certs show` prints it
    #[arg(long, value_name = "HEX", value_parser = parse_serial)]
    serial: Vec<Serial>,

    /// With --serial: the certificate was issued by this trustee's own CA, not by the cluster CA
    #[arg(long, value_name = "ID", requires = "serial", conflicts_with = "files")]
    node_id: Option<NodeId>,

    /// The directory that contains the CA
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,

    /// The revocation list [default: <dir>/ca.crl, or <dir>/<node-id>-clients-ca.crl]
    #[arg(long, value_name = "FILE")]
    crl: Option<PathBuf>,

    /// Days until the list expires. Renew it before then, or nodes refuse all certificates of this
    /// CA. A list that already lasts longer keeps its date
    #[arg(long, default_value_t = CRL_DAYS, value_parser = clap::value_parser!(u64).range(1..=3650))]
    days: u64,
}

/// Show a certificate revocation list, or renew it before it expires
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  quorate certs crl                                  show certs/ca.crl
  quorate certs crl --node-id node1                  show the list of the trustee's own CA
  quorate certs crl --renew                          at the CA: sign the list again
  quorate certs crl --renew --node-id node1 --days 30")]
pub(super) struct CrlArgs {
    /// Use this trustee's own CA instead of the cluster CA
    #[arg(long, value_name = "ID")]
    node_id: Option<NodeId>,

    /// The directory that contains the CA
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,

    /// The revocation list [default: <dir>/ca.crl, or <dir>/<node-id>-clients-ca.crl]
    #[arg(long, value_name = "FILE")]
    crl: Option<PathBuf>,

    /// Sign the list again, with the next list number. If there is no list, create an empty one
    #[arg(long)]
    renew: bool,

    /// With --renew: days until the list expires [default: 90, or longer if the list lasts longer]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=3650))]
    days: Option<u64>,
}

fn parse_serial(text: &str) -> Result<Serial, String> {
    Serial::from_hex(text).ok_or_else(|| format!("{text:?} is not hexadecimal"))
}

pub(super) fn revoke(args: RevokeArgs, out: Out) -> Outcome {
    let mut issuer = match &args.node_id {
        Some(node_id) => Issuer::of(Role::Client, node_id, &args.dir),
        None => Issuer::cluster(&args.dir),
    };
    let mut trustee = args.node_id;
    let mut serials = args.serial;
    for (i, file) in args.files.iter().enumerate() {
        let (role, node_id) = whose(file)?;
        let this = Issuer::of(role, &node_id, &args.dir);
        if (i > 0 || !serials.is_empty()) && this != issuer {
            let text = "the certificates were issued by several CAs";
            return Err(Failure::usage(text).hint("run one command for each CA"));
        }
        issuer = this;
        trustee = (role != Role::Node).then_some(node_id);
        serials.push(pki::serial_issued_by(file, &issuer.cert).map_err(Failure::failed)?);
        IssuedRecord::beside(&issuer.key)
            .learn(file)
            .map_err(Failure::failed)?;
    }
    let record = IssuedRecord::beside(&issuer.key);
    let cover = record
        .cover(&serials, clock_ms())
        .map_err(Failure::failed)?;
    let crl = args.crl.unwrap_or_else(|| issuer.crl.clone());
    let facts = pki::revoke(&Revoke {
        ca_cert: issuer.cert,
        ca_key: issuer.key,
        serials: cover.serials.clone(),
        crl: crl.clone(),
        validity: Validity::days(SystemTime::now(), args.days),
    })
    .map_err(Failure::failed)?;
    let hex: Vec<_> = cover.serials.iter().map(ToString::to_string).collect();
    let warnings = warnings(&cover, &facts);
    out.json_pretty(&json!({
        "crl": crl, "revoked": hex, "list": list_json(&facts), "warnings": warnings,
    }));
    for serial in &hex {
        out.line(format!("revoked   {serial}"));
    }
    print_list(out, &facts);
    out.line(next_step(&args.dir, &crl, trustee.as_ref()));
    for warning in warnings {
        out.line(format!("warning: {warning}"));
    }
    Ok(())
}

/// Says how the new list reaches the nodes. A node's file also has the lists of other CAs, so the
/// advice must never be to copy this file over it.
fn next_step(dir: &Path, crl: &Path, trustee: Option<&NodeId>) -> String {
    let is_list = |other: &Path| files::absolute(other) == files::absolute(crl);
    let in_force = Home::beside(&dir.join("config.toml")).setting("mtls.crl_path");
    if trustee.is_some() && in_force.is_some_and(|in_force| is_list(&dir.join(in_force))) {
        return "Your nodes read this list, so they refuse the certificate within a second.".into();
    }
    if trustee.is_none() && is_founder_dir(dir) && is_list(&pki::cluster_crl(dir)) {
        return format!(
            "Next: run {}, and send the new cluster file to every trustee. A node accepts the \
             revoked certificate until its operator has run `setup accept` with that file.",
            command!("quorate setup finish --founder-dir {}", dir)
        );
    }
    let nodes = trustee.map_or("every node".to_owned(), |name| {
        format!("the node of {name}")
    });
    format!(
        "Next: at {nodes}, put this CA's list from {} into the file in mtls.crl_path. Replace only \
         this CA's older list there, and keep the lists of other CAs.\n\
         A node that had no crl_path must be restarted. Until then it still accepts the revoked \
         certificate, and `quorate doctor` says so.",
        crl.display()
    )
}

/// Names what the revocation has not covered.
fn warnings(cover: &pki::Cover, list: &CrlFacts) -> Vec<String> {
    let uncertain = cover.uncertain.iter().map(|serial| {
        format!(
            "the key of {serial} may have other certificates that are still valid. The CA has no \
             record of what an earlier release issued or renewed, or of what was issued after a \
             backup that was restored. Revoke those by their files or with --serial, or replace \
             the CA. See docs/operate/certificates.md#what-a-revocation-covers"
        )
    });
    let renewals = cover.renewals.iter().map(|it| (it, "the SAME key"));
    let others = renewals.chain(cover.other_keys.iter().map(|it| (it, "another key")));
    let others =
        others.filter(|(it, _)| list.revoked.iter().all(|(serial, _)| *serial != it.serial));
    let others = others.map(|(it, key)| {
        format!(
            "{} also has the certificate {} for {key}, which stays valid until {}. If that \
             key may be stolen, revoke this certificate too, with --serial",
            it.holder,
            it.serial,
            clock(it.not_after_ms)
        )
    });
    uncertain.chain(others).collect()
}

pub(super) fn crl(args: CrlArgs, out: Out) -> Outcome {
    let issuer = match &args.node_id {
        Some(node_id) => Issuer::of(Role::Client, node_id, &args.dir),
        None => Issuer::cluster(&args.dir),
    };
    let crl = args.crl.clone().unwrap_or_else(|| issuer.crl.clone());
    let lists = if args.renew {
        let list = Revoke {
            ca_cert: issuer.cert,
            ca_key: issuer.key,
            serials: Vec::new(),
            crl: crl.clone(),
            validity: Validity::days(SystemTime::now(), args.days.unwrap_or(CRL_DAYS)),
        };
        vec![pki::sign_again(&list, args.days.is_some()).map_err(Failure::failed)?]
    } else {
        pki::show_crls(&crl).map_err(|error| {
            let renew = command!(
                "quorate certs crl --renew --dir {} --node-id {} --crl {}",
                args.dir,
                args.node_id,
                args.crl
            );
            Failure::failed(error).hint(format!(
                "create an empty list with {renew}. `certs revoke` also creates the list"
            ))
        })?
    };
    out.json_pretty(&json!({
        "crl": crl,
        "lists": lists.iter().map(list_json).collect::<Vec<_>>(),
    }));
    for list in &lists {
        print_list(out, list);
    }
    if args.renew {
        out.line(format!("written   {}", crl.display()));
    }
    Ok(())
}

fn print_list(out: Out, list: &CrlFacts) {
    let now = clock_ms();
    out.line(format!("issuer    {}", list.issuer));
    out.line(format!("number    {}", list.number));
    out.line(format!("made      {}", clock(list.this_update_ms)));
    match list.next_update_ms {
        Some(next) => out.line(format!("until     {} ({})", clock(next), ago(next, now))),
        None => out.line("until     not specified"),
    }
    if list.revoked.is_empty() {
        out.line("revoked   nothing");
    }
    for (serial, since) in &list.revoked {
        out.line(format!("revoked   {serial}  since {}", clock(*since)));
    }
}

fn list_json(list: &CrlFacts) -> Value {
    json!({
        "issuer": list.issuer,
        "number": list.number,
        "this_update_ms": list.this_update_ms,
        "next_update_ms": list.next_update_ms,
        "revoked": list.revoked.iter().map(|(serial, since)| json!({
            "serial": serial.to_string(), "since_ms": since,
        })).collect::<Vec<_>>(),
    })
}
