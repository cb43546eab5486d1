//! Selects the nodes that an operator command acts on, and the operator certificate for each.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;

use crate::contexts::{Context, Contexts};
use crate::failure::{Failure, Outcome};
use crate::remote::{RemoteArgs, Target};

/// The nodes that an operator command acts on.
#[derive(Clone, Debug, Args)]
pub struct OperatorArgs {
    /// Act on every node of the cluster whose context has an operator certificate
    #[arg(long, conflicts_with = "nodes")]
    pub all: bool,

    /// The node to call.
    #[command(flatten)]
    pub remote: RemoteArgs,
}

impl OperatorArgs {
    /// The nodes, each with its operator's certificate.
    ///
    /// # Errors
    /// When there is none, or one has no operator's certificate.
    pub fn targets(&self) -> Outcome<Vec<Target>> {
        self.nodes()?
            .into_iter()
            .map(|it| self.remote.choose(it))
            .collect()
    }

    /// The same before an account is chosen.
    ///
    /// # Errors
    /// As [`Self::targets`].
    pub fn nodes(&self) -> Outcome<Vec<Target>> {
        if !self.all {
            return self.remote.named()?.into_iter().map(as_operator).collect();
        }
        let contexts = self.remote.contexts()?;
        let timeout = Duration::from_secs(self.remote.timeout);
        every_operator(&contexts, timeout)
    }
}

/// All contexts with an operator's certificate, of the current context's cluster.
fn every_operator(contexts: &Contexts, timeout: Duration) -> Outcome<Vec<Target>> {
    let held = |context: &&Context| context.operator_cert.is_some();
    let current = contexts.current.as_ref();
    let current = current.and_then(|name| contexts.contexts.get(name));
    let clusters: BTreeSet<_> = contexts
        .contexts
        .values()
        .filter(held)
        .map(|context| &context.cluster_id)
        .collect();
    let cluster = match (current, clusters.len()) {
        (Some(current), _) => &current.cluster_id,
        (None, 0 | 1) => clusters.first().copied().unwrap_or(&None),
        (None, _) => {
            return Err(Failure::usage(
                "the contexts belong to several clusters, and there is no current context",
            )
            .hint("choose one with `quorate config use-context NAME`"));
        }
    };
    let targets: Vec<_> = contexts
        .one_per_node(|it| it.operator_cert.is_some() && it.cluster_id == *cluster)
        .into_iter()
        .map(|(name, context)| Target {
            name: name.clone(),
            trustee_name: None,
            context: context.clone(),
            timeout,
        })
        .collect();
    if targets.is_empty() {
        return Err(no_certificate(
            "no context of this cluster has an operator certificate",
        ));
    }
    targets.into_iter().map(as_operator).collect()
}

fn no_certificate(message: &str) -> Failure {
    Failure::usage(message).hint(
        "create one with `quorate certs issue --role operator --node-id ID --name NAME --dir DIR`, \
         where DIR has the trustee's own CA, and add it with \
         `quorate config set-context NAME --operator-cert FILE \
         --operator-key FILE` (`quorate dev` does both). Or give --endpoint, --cacert, --cert and \
         --key",
    )
}

/// The same node, called with its operator's certificate.
///
/// # Errors
/// When there is none.
pub fn as_operator(mut target: Target) -> Outcome<Target> {
    let Target { name, context, .. } = &mut target;
    match (&context.operator_cert, &context.operator_key) {
        (Some(cert), Some(key)) => (context.cert, context.key) = (cert.clone(), key.clone()),
        _ => {
            return Err(no_certificate(&format!(
                "the context {name} has no operator certificate"
            )));
        }
    }
    Ok(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context(endpoint: &str, cluster: &str, operator: bool) -> Context {
        let file = |name: &str| operator.then(|| name.into());
        Context {
            endpoint: endpoint.into(),
            cacert: "ca.crt".into(),
            cert: "client.crt".into(),
            key: "client.key".into(),
            operator_cert: file("operator.crt"),
            operator_key: file("operator.key"),
            cluster_id: Some(cluster.into()),
            ..Context::default()
        }
    }

    fn contexts(current: Option<&str>) -> Contexts {
        let all = [
            ("a1", context("h:1", "a", true)),
            ("a1-again", context("h:1", "a", true)),
            ("a2", context("h:2", "a", false)),
            ("a3", context("h:3", "a", true)),
            ("b1", context("h:4", "b", true)),
        ];
        Contexts {
            current: current.map(str::to_owned),
            contexts: all.map(|(name, c)| (name.to_owned(), c)).into(),
        }
    }

    #[test]
    fn all_are_those_of_one_cluster_each_once() {
        let targets = every_operator(&contexts(Some("a2")), Duration::ZERO).unwrap();
        let names: Vec<_> = targets.iter().map(|t| &*t.name).collect();
        assert_eq!(names, ["a1", "a3"]);
        assert_eq!(
            targets[0].context.cert,
            std::path::Path::new("operator.crt")
        );
        for (current, fuller) in [("a1-again", "a1"), ("a3", "a1-again")] {
            let mut all = contexts(Some(current));
            let side = context("h:5", "c", true).as_account();
            let fuller = all.contexts.get_mut(fuller).unwrap();
            fuller.accounts.insert("side".into(), side);
            let targets = every_operator(&all, Duration::ZERO).unwrap();
            let names: Vec<_> = targets.iter().map(|t| &*t.name).collect();
            assert_eq!(names, ["a1-again", "a3"]);
        }
        let failure = every_operator(&contexts(None), Duration::ZERO).unwrap_err();
        assert!(failure.message().contains("several clusters"), "{failure}");
        let mut none = contexts(Some("a2"));
        none.contexts.retain(|name, _| name == "a2");
        let failure = every_operator(&none, Duration::ZERO).unwrap_err();
        assert!(failure.advice().unwrap().contains("certs issue"));
    }
}
