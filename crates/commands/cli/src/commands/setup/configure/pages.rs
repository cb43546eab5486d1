//! Plans the pages: their address in each node's configuration, and the gateway's files.

use std::path::Path;

use quorate_crypto::file;
use quorate_node::PagesUrl;
use quorate_protocol::NodeId;
use quorate_tls::identity::PersonRole;
use quorate_tls::pki::{self, Issue, PersonFiles, Validity};

use super::plan::{Edit, Plan, edited};
use super::{Accepted, Wishes};
use crate::config_file;
use crate::contexts::{Context, Contexts};
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::setup_answers::{GATEWAY_CONFIG, Topic};
use crate::setup_dirs::Home;

/// The name of the gateway's own TLS certificate, with which it calls the nodes.
const GATEWAY: &str = "gateway";
const SITE_CERT: &str = "site.crt";
const SITE_KEY: &str = "site.key";

/// Reads an address at which the gateway itself can serve passkeys.
pub(super) fn read_url(text: &str) -> Outcome<PagesUrl> {
    let url: PagesUrl = text.parse().map_err(Failure::usage)?;
    if !url.takes_passkeys() || !url.origin().starts_with("https:") {
        let why =
            format!("{url} needs https:// and a host name, or browsers offer no passkeys there");
        return Err(Failure::usage(why));
    }
    if url.to_string() != format!("{}/", url.origin()) {
        return Err(
            Failure::usage(format!("{url} has a path, which only a proxy can add"))
                .hint("give the address without a path, or follow docs/operate/proxy.md"),
        );
    }
    Ok(url)
}

pub(super) fn plan(plan: &mut Plan, wishes: &Wishes, accounts: &[Accepted]) -> Outcome {
    const FLAG: &str = "--pages-url";
    let given = plan.wanted(Topic::Pages, wishes.pages_url.as_deref());
    let site = wishes
        .pages_cert
        .as_deref()
        .zip(wishes.pages_key.as_deref());
    let known = plan.earlier.pages_url.clone();
    let Some(url) = given.or(known.as_deref()).map(read_url).transpose()? else {
        return match site {
            Some(_) => Err(Failure::usage("--pages-cert needs --pages-url")),
            None => Ok(()),
        };
    };
    plan.answers.pages_url = Some(url.to_string());
    let setting = config_file::text("node.pages_url", &url);
    plan.set(
        accounts,
        given.and(Some(FLAG)),
        &setting,
        known.clone().map(Into::into),
    )?;
    if given.is_none() && site.is_none() {
        return Ok(());
    }

    let path = plan.home.file(GATEWAY_CONFIG);
    let present = files::read_text(&path).ok();
    if present.is_none() && site.is_none() {
        return Err(
            Failure::usage(format!("{FLAG} needs --pages-cert and --pages-key")).hint(format!(
                "get a TLS certificate for {} that your people's browsers trust",
                url.host()
            )),
        );
    }
    let wanted = gateway_config(&plan.home, &url);
    let earlier = known.as_deref().map(read_url).transpose()?;
    let earlier = earlier.map(|url| gateway_config(&plan.home, &url));
    if present.is_none() || present == earlier {
        let what = format!("a gateway for {url}, which lets only people with passkeys in");
        plan.write(path.clone(), &what, wanted.as_bytes(), file::PUBLIC);
    } else if present.as_ref() != Some(&wanted) {
        // The operator may have added callers, which a new certificate for the site does not disturb.
        let has_own_site = !present.is_some_and(|text| text.contains(SITE_CERT));
        if earlier.as_ref() != Some(&wanted) || site.is_some() && has_own_site {
            return Err(edited(
                path.display(),
                if given.is_some() {
                    FLAG
                } else {
                    "--pages-cert"
                },
            ));
        }
    }
    if let Some((cert, key)) = site {
        plan_site(plan, cert, key)?;
    }
    let own = own_files(&plan.home);
    if !own.cert.exists() || lacks_context(&plan.home)? {
        let what = "the gateway's own TLS certificate, which can only read";
        plan.add(own.cert, what, Edit::GatewayIdentity);
    }
    Ok(())
}

/// Reads the site's certificate and key, and checks that the gateway can start with them.
pub(super) fn read_site(cert: &Path, key: &Path) -> Outcome<[String; 2]> {
    let texts = [files::read_text(cert)?, files::read_text(key)?];
    quorate_gateway::Tls::new(&texts[0], &texts[1], None).map_err(|why| {
        Failure::usage(format!(
            "{} and {} cannot be used: {why}",
            cert.display(),
            key.display()
        ))
    })?;
    Ok(texts)
}

fn plan_site(plan: &mut Plan, cert: &Path, key: &Path) -> Outcome {
    let [cert_text, key_text] = read_site(cert, key)?;
    let config = plan.home.file(GATEWAY_CONFIG);
    let copies = [
        (SITE_CERT, cert, cert_text, file::PUBLIC),
        (SITE_KEY, key, key_text, file::SECRET),
    ];
    for (name, source, text, mode) in copies {
        let what = format!("a copy of {}", source.display());
        plan.write(config.with_file_name(name), &what, text.as_bytes(), mode);
    }
    Ok(())
}

fn gateway_config(home: &Home, url: &PagesUrl) -> String {
    let port = url
        .origin()
        .rsplit(':')
        .next()
        .and_then(|port| port.parse().ok());
    let port: u16 = port.unwrap_or(443);
    let ip = match url.host() {
        "localhost" => "127.0.0.1",
        _ => "0.0.0.0",
    };
    format!(
        "# `quorate gateway --help` describes every key.\n\
         listen_addr = \"{ip}:{port}\"\n\
         cert_path = \"{SITE_CERT}\"\n\
         key_path = \"{SITE_KEY}\"\n\n\
         [people]\n\
         context = \"{}\"\n",
        context_name(home)
    )
}

/// The package's service makes a context from the certificate of this name. Otherwise the context is
/// among the user's own, where another trustee's gateway may have one too.
fn context_name(home: &Home) -> String {
    if home.is_system() {
        return GATEWAY.into();
    }
    let own = pki::show(&files::read(&home.file("clients/client.crt")).unwrap_or_default());
    match own.ok().and_then(|facts| facts.identity.ok()) {
        Some(identity) => format!("{}-{}-{GATEWAY}", identity.cluster, identity.node_id),
        None => GATEWAY.into(),
    }
}

fn own_files(home: &Home) -> PersonFiles {
    PersonFiles::in_dir(&home.file("clients"), GATEWAY)
}

fn lacks_context(home: &Home) -> Outcome<bool> {
    if home.is_system() {
        return Ok(false);
    }
    let all = Contexts::load(&Contexts::path()?)?;
    Ok(!all.contexts.contains_key(&context_name(home)))
}

/// Issues the gateway's certificate if it has none, and makes its context.
pub(super) fn create_identity(home: &Home) -> Outcome {
    let own = own_files(home);
    if !own.cert.exists() {
        let node_id = home.setting("node.node_id").unwrap_or_default();
        let issue = Issue {
            trustee_dir: home.dir.clone(),
            node_id: NodeId::new(&node_id).map_err(Failure::usage)?,
            role: PersonRole::Reader,
            name: GATEWAY.into(),
            out_dir: home.file("clients"),
            validity: Validity::leaf(),
        };
        pki::issue(&issue).map_err(Failure::failed)?;
    }
    if !lacks_context(home)? {
        return Ok(());
    }
    let path = Contexts::path()?;
    let mut all = Contexts::load(&path)?;
    let mut contexts = all.contexts.values();
    let of_trustee = contexts
        .find(|context| context.cacert == home.file("ca.crt"))
        .ok_or_else(|| {
            Failure::usage(
                "you have no context for this trustee, from which the gateway's could be made",
            )
            .hint("repeat the command as the user who ran `quorate setup join`")
        })?;
    let context = Context {
        cert: own.cert,
        key: own.key,
        operator_cert: None,
        operator_key: None,
        ..of_trustee.clone()
    };
    all.contexts.insert(context_name(home), context);
    all.save(&path)
}
