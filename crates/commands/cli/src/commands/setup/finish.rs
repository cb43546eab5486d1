//! `quorate setup finish` turns the trustees' enrolments into the genesis and their nodes' TLS
//! certificates, and writes the cluster file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use prost::Message as _;
use quorate_chains::CHAINS;
use quorate_chains::genesis::make_genesis;
use quorate_crypto::Ed25519Verifier;
use quorate_protocol::advice::shell_word;
use quorate_protocol::rules::Member;
use quorate_protocol::wire::SignedMemberRecord;
use quorate_protocol::{Address, NodeId, Rules, command};
use quorate_tls::pki::{self, NodeFiles, PkiError, Renew, SignRequest, Validity};
use serde_json::json;

use super::{account, fingerprint, in_force};
use crate::commands::rules;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::notices;
use crate::output::Out;
use crate::setup_dirs::{FOUNDER_PATH, Founder, founder_dir, renew_crl};
use crate::setup_files::{
    ClusterFile, ClusterNode, Enrolment, Envelope, Invitation, SetupFile as _, account_name,
};

const EXAMPLES: &str = "\
Examples:
  quorate setup finish *.enrolment
  quorate setup finish frank.enrolment    after the trustees have added frank
  quorate setup finish --renew            every year: renew the nodes' TLS certificates
  quorate setup finish                    after `certs revoke`: write the file again

The cluster CA signs a TLS certificate for every enrolment that you give, so make sure that each
one comes from its trustee.";

/// Step 3, for the founder: make the cluster file from the trustees' enrolments
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct FinishArgs {
    /// The enrolments
    #[arg(value_name = "FILE")]
    enrolments: Vec<PathBuf>,

    /// An account's current rules from `quorate rules export`, if your node is not on this machine
    #[arg(long, value_name = "FILE")]
    rules: Vec<PathBuf>,

    /// Renew the TLS certificates of all present members' nodes
    #[arg(long, conflicts_with = "account")]
    renew: bool,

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

/// One account, with the rules that its cluster file will have.
struct Account {
    founder: Founder,
    rules: Arc<Rules>,
    received: BTreeMap<String, Received>,
}

/// Chooses the account of a single document, or returns true if the file is for all accounts.
fn choose(args: &mut FinishArgs) -> Outcome<bool> {
    let (founder, mut named) = (&mut args.founder, BTreeSet::new());
    let (first, mut is_whole) = (founder.first_name(), founder.all_accounts);
    if founder.account.is_none() {
        for path in &args.enrolments {
            let file = Envelope::<Enrolment>::open(path)?;
            is_whole |= file.is_whole();
            named.extend(file.accounts.into_iter().map(|it| it.account));
        }
        if is_whole || founder.list().exists() && (named.len() != 1 || named.contains(&None)) {
            return Ok(true);
        }
        if named.len() > 1 {
            let all = Vec::from_iter(
                named
                    .iter()
                    .map(|it| it.as_deref().unwrap_or("the first account")),
            )
            .join(", ");
            return Err(Failure::usage(format!(
                "the enrolments are for different accounts: {all}"
            ))
            .hint("give those of one account, or add --all-accounts"));
        }
        let only = named.into_iter().next().flatten();
        founder.account = only
            .map(|it| account_name(&it))
            .transpose()
            .map_err(Failure::usage)?;
    }
    founder.account.take_if(|it| first.as_ref() == Some(it));
    Ok(false)
}

/// Checks the enrolments of all accounts, before anything is signed.
fn check(args: &FinishArgs, is_whole: bool, out: Out) -> Outcome<Vec<Account>> {
    let mut given = args
        .rules
        .iter()
        .map(|it| Ok((it, rules::read(it)?)))
        .collect::<Outcome<Vec<_>>>()?;
    let (mut enrolments, mut all) = (Vec::new(), Vec::<Account>::new());
    for path in &args.enrolments {
        let found = match is_whole {
            true => Enrolment::read_all(path)?,
            false => vec![Enrolment::read_for(path, args.founder.account.as_ref())?],
        };
        enrolments.extend(found.into_iter().map(|it| (path.clone(), it)));
    }
    for founder in if is_whole {
        args.founder.each()
    } else {
        vec![args.founder.clone()]
    } {
        let named = |it: Failure| it.on_account(founder.account.as_deref());
        let invitation = Invitation::read(&founder.invitation())?;
        let own = enrolments.extract_if(.., |it| it.1.account == founder.account);
        let mut received = receive(own, &invitation).map_err(named)?;
        let running = all.first().filter(|it| it.founder.rules().exists());
        let missing = invitation
            .trustees
            .iter()
            .find(|it| !received.contains_key(*it));
        let mut rules = match (
            founder.rules().exists(),
            running.and(founder.account.as_ref()).zip(missing),
        ) {
            (true, _) => rules::read(&founder.rules())?,
            (_, Some((name, trustee))) => {
                out.note(format!("warning: the new account {name} is left out, because it has no enrolment of {trustee}"));
                continue;
            }
            _ => genesis(&invitation, &received).map_err(named)?,
        };
        if let Some(first) = running.filter(|_| !founder.rules().exists()) {
            in_force::check_nobody_has_left(&rules, &first.rules).map_err(named)?;
        }
        let id = rules.cluster_id();
        for (_, later) in given.extract_if(.., |it| it.1.cluster_id() == id) {
            rules = in_force::newer(rules, later)?;
        }
        keep_members(&mut received, &rules, out).map_err(named)?;
        all.push(Account {
            founder,
            rules,
            received,
        });
    }
    for (path, it) in enrolments {
        let (path, name) = (path.display(), it.account.unwrap_or_default());
        out.note(format!(
            "warning: {path} also has the account {name:?}, which is not in the latest invitation"
        ));
    }
    match given.first() {
        None => Ok(all),
        Some((path, _)) => Err(Failure::usage(format!(
            "{} does not continue the rules of this cluster",
            path.display()
        ))
        .hint("export the current rules with `quorate rules export -o FILE`")),
    }
}

/// Leaves out the keys that the trustees have removed, and refuses those that they have not added.
fn keep_members(
    received: &mut BTreeMap<String, Received>,
    rules: &Arc<Rules>,
    out: Out,
) -> Outcome {
    let has = |rules: &Rules, it: &Received| rules.member(&it.member.node_id) == Some(&it.member);
    for stranger in received.values().filter(|it| !has(rules, it)) {
        let (file, epoch) = (stranger.path.display(), rules.epoch());
        let why = format!("the rules of epoch {epoch} do not have the keys in {file}");
        if !rules.history().any(|old| has(old, stranger)) {
            return Err(Failure::usage(why).hint(format!(
                "if the change of the rules is already SUBMITTED, only wait until it is CONFIRMED, and \
                 repeat this command. Otherwise the trustees must accept these keys first, with \
                 {}, adding --remove NAME to replace a trustee, or with --replace-key. To start \
                 over with a cluster that has never run, use another --founder-dir",
                command!("quorate rules change --add {} --allow", stranger.path)
            )));
        }
        out.note(format!("warning: {why} any more, so they are left out"));
    }
    received.retain(|_, it| has(rules, it));
    Ok(())
}

pub(super) async fn run(mut args: FinishArgs, out: Out) -> Outcome {
    in_force::refresh(&args.founder, out).await?;
    let is_whole = choose(&mut args)?;
    let (founder, dir) = (&args.founder, &args.founder.founder_dir);
    let invitation = Invitation::read(&founder.invitation()).map_err(|failure| {
        // After a restore into another directory, the founder's files are not where they used to be.
        match founder_dir(&founder.home.config()) {
            Some(recorded) => failure.hint(format!("add --founder-dir {}", shell_word(&recorded.to_string_lossy()))),
            None => failure.hint("run this command where you ran `setup invite`, or give --founder-dir. If the founder has left, run `quorate setup invite --take-over`"),
        }
    })?;
    let accounts = check(&args, is_whole, out)?;
    renew_crl(
        pki::cluster_ca_cert(dir),
        pki::cluster_ca_key(dir),
        pki::cluster_crl(dir),
    )?;
    let mut all = Envelope {
        first_account: is_whole.then(|| founder.first_name().unwrap_or(invitation.usual_name())),
        ca: Some(files::read_text(&pki::cluster_ca_cert(dir))?),
        accounts: Vec::new(),
    };
    for Account {
        founder,
        rules,
        received,
    } in &accounts
    {
        received.values().try_for_each(|it| certify(founder, it))?;
        all.accounts.push(ClusterFile {
            rules: rules.file().encode_to_vec(),
            crl: files::read_text(&pki::cluster_crl(dir))?,
            account: founder.account.clone(),
            nodes: nodes(founder, rules, args.renew, out)?,
        });
    }
    let fingerprint = fingerprint(&all, accounts.iter().map(|it| it.rules.cluster_id()))?;
    let mut listed = Vec::new();
    for (Account { founder, rules, .. }, part) in accounts.iter().zip(&all.accounts) {
        files::write_atomically(&founder.rules(), &part.rules)?;
        if let Some(name) = all.name(part) {
            out.line(out.bold(format!("The account {name}:")));
        }
        rules::print_text(out, rules);
        notices::warn(out, rules.chain());
        for (name, node) in &part.nodes {
            out.line(format!("{name} is at {}", node.address));
        }
        listed.push(
            json!({ "account": all.name(part), "cluster_id": rules.cluster_id().to_string() }),
        );
    }
    if is_whole && !founder.list().exists() {
        founder.write_list(all.first_account.as_slice())?;
    }
    let file = all.save(&invitation.cluster, "cluster")?;
    let home = &founder.home;
    if Invitation::read(&home.invitation()).is_ok_and(|it| it.cluster == invitation.cluster)
        && let Err(why) = files::write_atomically(
            &home.file(FOUNDER_PATH),
            files::absolute(dir).as_os_str().as_encoded_bytes(),
        )
    {
        out.note(format!(
            "warning: backups will not remind you of the cluster CA: {why}"
        ));
    }
    let mut json = json!({ "cluster_file": file, "cluster_id": listed[0]["cluster_id"] });
    if let Some(fingerprint) = fingerprint {
        out.line(format!("fingerprint  {}", out.bold(fingerprint)));
        (json["fingerprint"], json["accounts"]) = (fingerprint.to_string().into(), listed.into());
    }
    out.json_pretty(&json);
    let compared = fingerprint.map_or("cluster id", |_| "fingerprint");
    let is_known =
        args.renew && args.enrolments.is_empty() && all.ca.is_some_and(|it| home.trusts(&it));
    let call = match is_known {
        true => format!("A renewal does not change the {compared}."),
        false => format!(
            "Give them the {compared} in another way, where all of them see the same one, such as in a call."
        ),
    };
    out.line(format!(
        "Next, send {file} to the trustees. {call}\nEach trustee then runs:\n  {}",
        command!("quorate setup accept {}", file).line()
    ));
    Ok(())
}

/// The address and the TLS certificate of each present member.
fn nodes(
    founder: &Founder,
    rules: &Rules,
    renew: bool,
    out: Out,
) -> Outcome<BTreeMap<String, ClusterNode>> {
    let mut nodes = BTreeMap::new();
    for name in rules.members().map(|it| &it.node_id) {
        let certificate = match founder.account {
            None => certificate(founder, name, renew, out)?,
            Some(_) => Some(String::new()),
        };
        if let Some((own, certificate)) = address(founder, name).zip(certificate) {
            // All accounts are on the host that the TLS certificate names.
            let moved =
                address(&founder.first(), name).and_then(|it| account::with_port(&it, own.port()));
            let address = moved.unwrap_or(own).to_string();
            nodes.insert(
                name.to_string(),
                ClusterNode {
                    address,
                    certificate,
                },
            );
        } else if founder.account.is_none() {
            out.note(format!(
                "warning: the file has no TLS certificate for {name}, whose node is shut out if the \
                 CA is new. Repeat this command with the enrolment that `quorate setup join` writes for {name}"
            ));
        }
    }
    Ok(nodes)
}

/// A node's address from its enrolment, or else from the configuration of the founder's own node.
fn address(founder: &Founder, name: &NodeId) -> Option<Address> {
    if let Ok(enrolment) = Enrolment::read(&stored(founder, name)) {
        return enrolment.address.parse().ok();
    }
    let home = founder.home.of(founder.account.as_ref()).ok()?;
    if home.setting("node.node_id")? == name.as_str() {
        return home.setting("node.advertise_addr")?.parse().ok();
    }
    let peers = home.list("network.bootstrap_peers");
    peers
        .iter()
        .find_map(|it| it.strip_prefix(&format!("{name}@"))?.parse().ok())
}

fn is_from_ca(founder: &Founder, certificate: &Path) -> bool {
    pki::serial_issued_by(certificate, &pki::cluster_ca_cert(&founder.founder_dir)).is_ok()
}

/// The certificate that this command or `quorate certs sign` has made with the present CA.
fn certificate(founder: &Founder, name: &NodeId, renew: bool, out: Out) -> Outcome<Option<String>> {
    let dir = &founder.founder_dir;
    let places = [&founder.nodes(), dir].map(|it| NodeFiles::in_dir(it, name).cert);
    let Some(cert) = places.into_iter().find(|it| is_from_ca(founder, it)) else {
        return Ok(None);
    };
    let renewal = Renew {
        cert: cert.clone(),
        ca_cert: pki::cluster_ca_cert(dir),
        ca_key: pki::cluster_ca_key(dir),
        crl: Some(pki::cluster_crl(dir)),
        memories: founder.home.revocation_memories(),
        new_key: None,
        out: cert.clone(),
        validity: Validity::leaf(),
    };
    match renew.then(|| pki::renew(&renewal)) {
        Some(Err(PkiError::Revoked(_))) => out.note(format!(
            "warning: the TLS certificate of {name} is revoked, so it was not renewed"
        )),
        Some(Err(why)) => return Err(Failure::failed(why)),
        _ => {}
    }
    files::read_text(&cert).map(Some)
}

fn receive(
    enrolments: impl Iterator<Item = (PathBuf, Enrolment)>,
    invitation: &Invitation,
) -> Outcome<BTreeMap<String, Received>> {
    let mut all = BTreeMap::<_, Received>::new();
    for (path, enrolment) in enrolments {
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
    if is_from_ca(founder, &issued) {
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
