//! Creates and renews the TLS certificates of a local cluster.

use quorate_protocol::NodeId;
use quorate_tls::identity::PersonRole;
use quorate_tls::pki::{self, InitCa, Issue, PkiError, Request, SignRequest, Validity};

use super::layout::{Layout, NodeLayout};
use crate::failure::{Failure, Outcome};
use crate::output::clock_ms;

/// A TLS certificate is renewed at a start if it expires within this time, which is 30 days.
const RENEW_MS: u64 = 30 * 24 * 3600 * 1000;

/// Creates the cluster CA and its empty revocation list.
pub(super) fn create_ca(layout: &Layout, cluster: &str) -> Result<(), PkiError> {
    let dir = layout.ca_dir();
    pki::init_cluster_ca(&InitCa {
        dir: dir.clone(),
        cluster_name: cluster.to_owned(),
        validity: Validity::authority(),
    })?;
    let empty_list = pki::Revoke {
        ca_cert: dir.join("ca.crt"),
        ca_key: dir.join("ca.key"),
        serials: Vec::new(),
        crl: dir.join("ca.crl"),
        validity: Validity::authority(),
    };
    pki::revoke(&empty_list).map(drop)
}

/// Creates the certificates of a node, of its trustee's own CA and of its client.
pub(super) fn certify_node(
    layout: &Layout,
    cluster: &str,
    node_id: &NodeId,
) -> Result<(), PkiError> {
    let node = layout.node(node_id);
    pki::request_certificate(&Request {
        dir: node.dir.clone(),
        cluster_name: cluster.to_owned(),
        node_id: node_id.clone(),
        sans: Vec::new(),
        authority_validity: Validity::authority(),
    })?;
    pki::sign_request(&SignRequest {
        ca_dir: layout.ca_dir(),
        csr: node.files.csr.clone(),
        node_id: node_id.clone(),
        sans: Vec::new(),
        out: node.files.cert.clone(),
        validity: Validity::leaf(),
    })?;
    issue(&node, node_id, PersonRole::Client, NodeLayout::CLIENT)
}

fn issue(
    node: &NodeLayout,
    node_id: &NodeId,
    role: PersonRole,
    name: &str,
) -> Result<(), PkiError> {
    let issue = Issue {
        trustee_dir: node.dir.clone(),
        node_id: node_id.clone(),
        role,
        name: name.into(),
        out_dir: node.dir.clone(),
        validity: Validity::leaf(),
    };
    pki::issue(&issue).map(drop)
}

/// Creates the operator's certificate unless it exists. A cluster of an earlier version has none.
pub(super) fn certify_operator(layout: &Layout, node_id: &NodeId) -> Outcome {
    let node = layout.node(node_id);
    if node.operator.cert.exists() {
        return Ok(());
    }
    issue(&node, node_id, PersonRole::Operator, NodeLayout::OPERATOR).map_err(|e| {
        Failure::failed(format!(
            "cannot create the operator's TLS certificate for {node_id}: {e}"
        ))
        .hint("if an earlier start was interrupted, delete the directory and start again")
    })
}

/// Renews a trustee's TLS certificates that have expired or soon will, so that a cluster still
/// starts after a year.
pub(super) fn renew_expiring(layout: &Layout, node_id: &NodeId) {
    let node = layout.node(node_id);
    let (cluster_ca, own_ca) = (
        pki::cluster_ca_cert(&layout.ca_dir()),
        &node.files.clients_ca_cert,
    );
    for (cert, ca) in [
        (&node.files.cert, &cluster_ca),
        (&node.client.cert, own_ca),
        (&node.operator.cert, own_ca),
    ] {
        // Whatever uses an unreadable certificate reports it.
        let facts = pki::show(&std::fs::read(cert).unwrap_or_default());
        if facts.is_ok_and(|it| it.not_after_ms < clock_ms() + RENEW_MS) {
            let renewed = pki::renew(&pki::Renew {
                cert: cert.clone(),
                ca_cert: ca.clone(),
                ca_key: ca.with_extension("key"),
                crl: Some(ca.with_extension("crl")).filter(|it| it.exists()),
                memories: Vec::new(),
                new_key: None,
                out: cert.clone(),
                validity: Validity::leaf(),
            });
            // The cluster may work without this certificate, or for some more days.
            if let Err(error) = renewed {
                quorate_telemetry::log::write(&format!(
                    "warning: cannot renew {}: {error}\n",
                    cert.display()
                ));
            }
        }
    }
}
