//! `quorate setup finish` turns the trustees' enrolments into the genesis and their nodes' TLS
//! certificates, and writes the cluster file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use prost::Message as _;
use quorate_chains::CHAINS;
use quorate_chains::genesis::make_genesis;
use quorate_crypto::Ed25519Verifier;
use quorate_protocol::rules::Member;
use quorate_protocol::wire::SignedMemberRecord;
use quorate_protocol::{Address, NodeId, Rules};
use quorate_tls::pki::{self, NodeFiles, SignRequest, Validity};
use serde_json::json;

use super::home::{Founder, renew_crl};
use crate::commands::rules;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::Out;
use crate::setup_files::{
    ClusterFile, ClusterNode, Enrolment, Invitation, SetupFile as _, account_name, file_name,
};

const EXAMPLES: &str = "\
Examples:
  quorate setup finish *.enrolment
  quorate setup finish *.base.enrolment                         for an added account
  quorate setup finish frank.enrolment --rules cluster.rules    after the trustees have added frank
  quorate setup finish                   after `certs renew` or `certs revoke`: write the file again

The cluster CA signs a TLS certificate for every enrolment that you give, so make sure that each
one comes from its trustee.";

/// Step 3, for the founder: make the cluster file from the trustees' enrolments
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct FinishArgs {
    /// The enrolments
    #[arg(value_name = "FILE")]
    enrolments: Vec<PathBuf>,

    /// For a trustee that joins later: the current rules, from `quorate rules export`
    #[arg(long, value_name = "FILE")]
    rules: Option<PathBuf>,

    #[command(flatten)]
    founder: Founder,
}

/// An enrolment whose member record has been verified.
struct Received {
    path: PathBuf,
    enrolment: Enrolment,
    record: SignedMemberRecord,
    member: Member,
}

pub(super) fn run(mut args: FinishArgs, out: Out) -> Outcome {
    let first = args.founder.first_name();
    if args.founder.account.is_none() {
        let named = args
            .enrolments
            .iter()
            .map(|it| Ok(Enrolment::read(it)?.account));
        let named = named.collect::<Outcome<BTreeSet<_>>>()?;
        if named.len() > 1 {
            let all = Vec::from_iter(
                named
                    .iter()
                    .map(|it| it.as_deref().unwrap_or("the first account")),
            )
            .join(", ");
            return Err(Failure::usage(format!("the enrolments are for different accounts: {all}"))
                .hint("give those of one account. The enrolments of an added account are named TRUSTEE.ACCOUNT.enrolment"));
        }
        let only = named.into_iter().next().flatten();
        args.founder.account = only
            .map(|it| account_name(&it))
            .transpose()
            .map_err(Failure::usage)?;
    }
    args.founder
        .account
        .take_if(|it| first.as_ref() == Some(it));
    let (founder, dir) = (&args.founder, &args.founder.founder_dir);
    let invitation = Invitation::read(&founder.invitation()).map_err(|it| {
        it.hint("run this command where you ran `quorate setup invite`, or give --founder-dir")
    })?;
    let received = receive(&args.enrolments, &invitation)?;
    let rules = match founder.rules().exists() || args.rules.is_some() {
        true => current_rules(&args)?,
        false => genesis(&invitation, &received)?,
    };
    if let Some(stranger) = received
        .values()
        .find(|it| rules.member(&it.member.node_id) != Some(&it.member))
    {
        let file = stranger.path.display();
        return Err(Failure::usage(format!(
            "the rules of epoch {} do not have the keys in {file}",
            rules.epoch()
        ))
        .hint(format!(
            "the trustees must accept these keys first: run `quorate rules propose --add {file}` \
             or --replace-key, and have them vote. Then run `quorate rules export -o \
             cluster.rules`, and repeat this command with --rules cluster.rules. To start over \
             with a cluster that has never run, use another --founder-dir"
        )));
    }
    received.values().try_for_each(|it| certify(founder, it))?;
    let mut nodes = BTreeMap::new();
    for name in rules
        .members()
        .map(|it| &it.node_id)
        .filter(|it| stored(founder, it).exists())
    {
        let address = Enrolment::read(&stored(founder, name))?.address;
        let certificate = match founder.account {
            None => files::read_text(&NodeFiles::in_dir(&founder.nodes(), name).cert)?,
            Some(_) => String::new(),
        };
        nodes.insert(
            name.to_string(),
            ClusterNode {
                address,
                certificate,
            },
        );
    }
    renew_crl(
        pki::cluster_ca_cert(dir),
        pki::cluster_ca_key(dir),
        pki::cluster_crl(dir),
    )?;
    let cluster = ClusterFile {
        rules: rules.file().encode_to_vec(),
        crl: files::read_text(&pki::cluster_crl(dir))?,
        account: founder.account.clone(),
        nodes,
    };
    files::write_atomically(&founder.rules(), &cluster.rules)?;
    let file = file_name(&invitation.cluster, invitation.account(), "cluster");
    cluster.write(file.as_ref())?;

    out.json_pretty(&json!({ "cluster_file": file, "cluster_id": rules.cluster_id().to_string() }));
    rules::print_text(out, &rules);
    for (name, node) in &cluster.nodes {
        out.line(format!("{name} is at {}", node.address));
    }
    out.line(format!(
        "Next, send {file} to the trustees. Give them the cluster id in another way, where all of \
         them see the same id, such as in a call.\nEach trustee then runs:\n  \
         quorate setup accept {file}"
    ));
    Ok(())
}

fn receive(paths: &[PathBuf], invitation: &Invitation) -> Outcome<BTreeMap<String, Received>> {
    let mut all = BTreeMap::<_, Received>::new();
    for path in paths.iter().cloned() {
        let enrolment = Enrolment::read(&path)?;
        enrolment.check_account(invitation.account(), &path)?;
        let (record, member) = enrolment.open(&invitation.cluster, &path)?;
        let name = member.node_id.to_string();
        if let Some(other) = all.get(&name).filter(|it| it.enrolment != enrolment) {
            return Err(Failure::usage(format!(
                "{} and {} are different enrolments of {name}",
                other.path.display(),
                path.display()
            ))
            .hint(format!("ask {name} which one is right")));
        }
        all.insert(
            name,
            Received {
                path,
                enrolment,
                record,
                member,
            },
        );
    }
    Ok(all)
}

fn genesis(invitation: &Invitation, received: &BTreeMap<String, Received>) -> Outcome<Arc<Rules>> {
    let hint = "give one enrolment of each invited trustee. To change who is invited, repeat \
         `quorate setup invite`";
    if let Some(name) = received
        .keys()
        .find(|it| !invitation.trustees.contains(*it))
    {
        return Err(Failure::usage(format!("{name} is not invited")).hint(hint));
    }
    let missing: Vec<_> = invitation
        .trustees
        .iter()
        .filter(|it| !received.contains_key(*it))
        .cloned()
        .collect();
    let Some(terms) = invitation.terms.as_ref().filter(|_| missing.is_empty()) else {
        return Err(
            Failure::usage(format!("there is no enrolment of {}", missing.join(", "))).hint(hint),
        );
    };
    let records = received.values().map(|it| it.record.clone()).collect();
    let document = make_genesis(&terms.params(invitation), records);
    let rules = document.and_then(|it| Rules::genesis(&it, CHAINS, &Ed25519Verifier));
    rules.map(Arc::new).map_err(Failure::usage)
}

fn current_rules(args: &FinishArgs) -> Outcome<Arc<Rules>> {
    let known = rules::read(&args.founder.rules())?;
    let Some(path) = &args.rules else {
        return Ok(known);
    };
    let given = rules::read(path)?;
    if given.find(&known.digest()).is_none() {
        return Err(Failure::usage(format!(
            "{} does not continue epoch {} of the cluster {}",
            path.display(),
            known.epoch(),
            known.cluster_id()
        ))
        .hint("export the current rules with `quorate rules export`"));
    }
    Ok(given)
}

fn stored(founder: &Founder, name: &NodeId) -> PathBuf {
    founder.nodes().join(format!("{name}.enrolment"))
}

/// Signs the node's TLS certificate, unless that was done for this request. Signing an old request
/// again would undo the revocation of its key.
fn certify(founder: &Founder, received: &Received) -> Outcome {
    let (enrolment, name) = (&received.enrolment, &received.member.node_id);
    let invalid = |why: String| Failure::usage(format!("{}: {why}", received.path.display()));
    let address = Address::new(&enrolment.address).map_err(|why| invalid(why.to_string()))?;
    if founder.account.is_some() {
        return enrolment.write(&stored(founder, name));
    }
    let request = blake3::hash(String::from_iter(enrolment.csr.split_whitespace()).as_bytes());
    let files = NodeFiles::in_dir(&founder.nodes(), name);
    // Every certificate stays here, so that it can be revoked after it has been replaced.
    let issued = founder
        .founder_dir
        .join(format!("issued/{name}-{:.16}.crt", request.to_hex()));
    if issued.exists() {
        return Ok(());
    }
    files::write_atomically(&files.csr, enrolment.csr.as_bytes())?;
    let sign = SignRequest {
        ca_dir: founder.founder_dir.clone(),
        csr: files.csr,
        node_id: name.clone(),
        sans: vec![address.host().into()],
        out: files.cert.clone(),
        validity: Validity::leaf(),
    };
    pki::sign_request(&sign).map_err(|why| invalid(why.to_string()))?;
    enrolment.write(&stored(founder, name))?;
    files::write_atomically(&issued, &files::read(&files.cert)?)
}
