//! Checks when the TLS certificates of this command's own contexts expire. No node reports them,
//! and without them an operator cannot even pause the trustee.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_console::contexts::Contexts;
use quorate_protocol::command;
use quorate_tls::pki::NodeFiles;

use super::{Findings, expiry, expiry_with_advice, upkeep};
use crate::output::clock_ms;
use crate::remote::Target;

/// Checks the certificates of trustees that are called as an operator. A file that cannot be read
/// is left to the call that needs it.
pub(crate) fn examine(trustees: &[Target], findings: &mut Findings) {
    let stored = Contexts::path().and_then(|path| Contexts::load(&path));
    let stored = stored.unwrap_or_default().contexts;
    for trustee in trustees {
        let called = &trustee.context;
        // In such a target, the operator's certificate has replaced the client's.
        let mut files = BTreeSet::from([&called.cert]);
        if let Some(context) = stored.get(&trustee.name)
            && context.operator_cert.as_ref() == Some(&called.cert)
        {
            files.insert(&context.cert);
        }
        for file in files {
            client(file, &called.cacert, findings);
        }
        if let Ok(ends_ms) = upkeep::certificate_ends(&called.cacert) {
            expiry(findings, called.cacert.display(), ends_ms, clock_ms());
        }
    }
}

fn client(file: &Path, cluster_ca: &Path, findings: &mut Findings) {
    let Ok(facts) = upkeep::facts(file) else {
        return;
    };
    let has_issuer = |dir: &&Path| {
        let identity = facts.identity.as_ref();
        identity.is_ok_and(|holder| {
            NodeFiles::in_dir(dir, &holder.node_id)
                .clients_ca_key
                .exists()
        })
    };
    // `setup` keeps the trustee's own CA beside the cluster CA, and `certs` beside the certificate.
    let mut dirs = [cluster_ca, file].into_iter().filter_map(Path::parent);
    let step = match dirs.find(has_issuer) {
        Some(dir) => {
            let dir = crate::files::absolute(&dir.join("."));
            format!(
                "run {}",
                command!("quorate certs renew {} --dir {}", file, dir)
            )
        }
        None => "have this file renewed on the machine that has the trustee's own CA".to_owned(),
    };
    let advice = format!(
        "{step} (see \"Renew the TLS certificates every year\" in docs/operate/certificates.md). \
         The node refuses every call with an expired certificate, even a pause"
    );
    expiry_with_advice(
        findings,
        file.display(),
        facts.not_after_ms,
        clock_ms(),
        &advice,
    );
}
