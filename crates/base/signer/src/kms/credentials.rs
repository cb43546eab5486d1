//! Finds AWS credentials in the usual order, and stops at the first source that fails.
//!
//! The chain of `reqsign` skips a failing source. After a short outage of STS, a node would then
//! use another role, and nobody would see the error.

use std::error::Error as _;

use reqsign_aws_v4::{
    AssumeRoleWithWebIdentityCredentialProvider, Credential, DefaultCredentialProvider,
    ECSCredentialProvider, IMDSv2CredentialProvider, ProcessCredentialProvider,
    ProfileCredentialProvider,
};
use reqsign_core::{Context, Error, ProvideCredential, ProvideCredentialDyn, Result};

const NONE: &str = "no AWS credentials were found in the environment, in ~/.aws, or in the role \
     of this pod, task or instance";

type Source = Box<dyn ProvideCredentialDyn<Credential = Credential>>;

#[derive(Debug)]
pub(super) struct Sources(Vec<(&'static str, Source)>);

impl Sources {
    pub(super) fn new() -> Self {
        fn named(
            name: &'static str,
            source: impl ProvideCredential<Credential = Credential>,
        ) -> (&'static str, Source) {
            (name, Box::new(source))
        }
        // Only this provider assumes a profile's role. It hides that a file cannot be parsed, so
        // the profile is read once more after it.
        let first = DefaultCredentialProvider::builder()
            .no_web_identity()
            .no_process()
            .no_ecs()
            .no_imds();
        Self(vec![
            named("the profile", first.build()),
            named("the profile", ProfileCredentialProvider::new()),
            named(
                "the web identity token",
                AssumeRoleWithWebIdentityCredentialProvider::new(),
            ),
            named("credential_process", ProcessCredentialProvider::new()),
            named("the container's role", ECSCredentialProvider::new()),
        ])
    }
}

fn explained(what: &str, error: &Error) -> Error {
    let cause = error
        .source()
        .map(|it| format!(": {it}"))
        .unwrap_or_default();
    Error::new(error.kind(), format!("{what}: {error}{cause}"))
}

impl ProvideCredential for Sources {
    type Credential = Credential;

    async fn provide_credential(&self, context: &Context) -> Result<Option<Credential>> {
        for (name, source) in &self.0 {
            match source.provide_credential_dyn(context).await {
                Ok(None) => {}
                Err(error) => {
                    return Err(explained(
                        &format!("getting AWS credentials with {name} failed"),
                        &error,
                    ));
                }
                found => return found,
            }
        }
        // Nobody configures this source, so a failure usually means that this is not an instance.
        match IMDSv2CredentialProvider::new()
            .provide_credential(context)
            .await
        {
            Ok(None) => Err(Error::credential_invalid(NONE)),
            other => other.map_err(|error| explained(NONE, &error)),
        }
    }
}
