//! Asks a node what a change of the rules would do, shows its answer, and gives it the operator's
//! consent. The node decides which consequences need that consent.

use clap::Args;
use quorate_protocol::{Rules, RulesDigest, reasons};
use quorate_review::forecast_answers;
use quorate_wire::v1::{
    AcceptConsequencesRequest, ConsequenceKind, RulesConsent, RulesConsequence, RulesForecast,
    TryRulesRequest,
};
use serde_json::Value;
use tonic::Code;

use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome};
use crate::operator::as_operator;
use crate::output::{Out, Tone, message_json};
use crate::remote::Target;

/// The consequences that an operator names.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct Consent {
    /// Vote although the new rules need this unreachable trustee, because you know that it can still
    /// sign. May be repeated
    #[arg(long, value_name = "NODE_ID", value_delimiter = ',')]
    missing_key: Vec<String>,

    /// Vote although the change pays this request, which a trustee has declined. May be repeated
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    release: Vec<String>,

    /// Leave this asset at the old address, where the old keys can spend it. May be repeated
    #[arg(long, value_name = "ASSET", value_delimiter = ',')]
    pub(super) leave: Vec<String>,
}

impl Consent {
    fn message(&self) -> RulesConsent {
        RulesConsent {
            missing_keys: self.missing_key.clone(),
            releases: self.release.clone(),
            leaves: self.leave.clone(),
        }
    }

    /// Names one more consequence, as its flag would.
    pub(super) fn add(&mut self, consequence: &RulesConsequence) {
        let names = match consequence.kind() {
            ConsequenceKind::MissingKey => &mut self.missing_key,
            ConsequenceKind::Release => &mut self.release,
            ConsequenceKind::Leave => &mut self.leave,
            ConsequenceKind::Unspecified => return,
        };
        names.push(consequence.name.clone());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.message() == RulesConsent::default()
    }

    /// Tells a node, which then takes a vote for these rules.
    pub(super) async fn give(&self, target: &Target, digest: RulesDigest) -> Outcome {
        if self.is_empty() {
            return Ok(());
        }
        let request = AcceptConsequencesRequest {
            digest: digest.0.to_vec(),
            consent: Some(self.message()),
        };
        let node = Client::connect(&as_operator(target.clone())?)?;
        match node.accept_consequences(request).await {
            // An older node holds no vote, and a ballot that has just ended needs no consent.
            Err(failure)
                if matches!(
                    failure.code(),
                    Some(Code::Unimplemented | Code::InvalidArgument)
                ) =>
            {
                Ok(())
            }
            answer => answer.map(drop),
        }
    }
}

/// A node's answer, or why it has given none.
pub(super) struct Forecast(pub(super) Result<RulesForecast, String>);

impl Forecast {
    pub(super) async fn of(node: &Client, next: &Rules, assumed: &Consent) -> Outcome<Self> {
        let request = TryRulesRequest {
            document: next.document().to_vec(),
            assumed: Some(assumed.message()),
        };
        let why = match node.try_rules(request).await {
            Ok(answer) => return Ok(Self(Ok(answer.forecast.unwrap_or_default()))),
            Err(failure) => match failure.code() {
                Some(Code::Unimplemented) => "it is too old. Upgrade it before you vote",
                Some(Code::InvalidArgument) => "another epoch has just begun",
                _ if failure.reason() == Some("STARTING") => "it is still starting",
                _ => return Err(failure),
            },
        };
        Ok(Self(Err(format!(
            "your node cannot say who could still sign, what would be paid and which money would stay \
             behind, because {why}"
        ))))
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        match &self.0 {
            Ok(forecast) => forecast.warnings.clone(),
            Err(why) => vec![why.clone()],
        }
    }

    /// Why the node would hold its vote.
    pub(super) fn objection(&self) -> Option<&str> {
        Some(self.0.as_ref().ok()?.objection.as_str()).filter(|text| !text.is_empty())
    }

    /// The consequences that the operator has yet to accept.
    pub(super) fn holding(&self) -> impl Iterator<Item = &RulesConsequence> {
        let all = self.0.iter().flat_map(|forecast| &forecast.consequences);
        all.filter(|consequence| consequence.holds_vote)
    }

    /// Fails as the vote would, so that nobody answers a question or creates an account in vain.
    pub(super) fn check(&self) -> Outcome {
        let Some(objection) = self.objection() else {
            return Ok(());
        };
        let failure = Failure::named(
            reasons::CONSENT_REQUIRED,
            format!("nothing was signed. {objection}"),
        );
        Err(failure
            .ending(Exit::Failed)
            .hint("--yes does not accept a consequence. To decline a proposal, use --abstain"))
    }

    pub(super) fn json(&self) -> Value {
        self.0.as_ref().map_or(Value::Null, |forecast| {
            message_json("RulesForecast", forecast)
        })
    }

    pub(super) fn print(&self, out: Out) {
        for answer in self.0.iter().flat_map(forecast_answers) {
            out.line(format!("  {:<8} {}", answer.label, answer.summary));
            for consequence in answer.consequences {
                out.line(out.paint(
                    Tone::Warn,
                    format!("           - {}", consequence.description),
                ));
            }
        }
    }
}
