//! The kinds of misbehaviour that `test-byzantine` and `dev lie` offer, by their command-line
//! names.

use clap::ValueEnum;
use quorate_sim::liars::LiarKind;

/// A lie.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum TestType {
    /// Signs two values, and sends each value to one half of the nodes
    #[value(aliases = ["equivocator", "equivocate"])]
    DoubleVote,
    /// Votes against the value that the other trustees agree on
    Minority,
    /// Sends votes in the other trustees' names, signed with its own key
    #[value(alias = "impersonator")]
    InvalidSignature,
    /// Sends a vote in its own name with an invalid signature
    Forger,
    /// Does not vote before the deadline
    Silent,
    /// Sends bytes that are not a valid frame
    Malformed,
    /// Sends fabricated evidence against another trustee
    FalseWitness,
    /// Votes under unknown rules. The vote is not counted, and the trustee is not banned
    WrongRules,
    /// Replays the statements that it receives. This is allowed and has no effect
    Replayer,
    /// Votes on a hundred transactions that no client asked for. None of them is decided
    Flooder,
}

impl TestType {
    /// The name on the command line.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::DoubleVote => "double-vote",
            Self::Minority => "minority",
            Self::InvalidSignature => "invalid-signature",
            Self::Forger => "forger",
            Self::Silent => "silent",
            Self::Malformed => "malformed",
            Self::FalseWitness => "false-witness",
            Self::WrongRules => "wrong-rules",
            Self::Replayer => "replayer",
            Self::Flooder => "flooder",
        }
    }

    /// The simulator's liar that behaves this way.
    pub(crate) fn liar(self) -> LiarKind {
        match self {
            Self::DoubleVote => LiarKind::Equivocator,
            Self::Minority => LiarKind::Minority,
            Self::InvalidSignature => LiarKind::Impersonator,
            Self::Forger => LiarKind::Forger,
            Self::Silent => LiarKind::Silent,
            Self::Malformed => LiarKind::Malformed,
            Self::FalseWitness => LiarKind::FalseWitness,
            Self::WrongRules => LiarKind::WrongRules,
            Self::Replayer => LiarKind::Replayer,
            Self::Flooder => LiarKind::Flooder,
        }
    }
}

impl std::str::FromStr for TestType {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        <Self as ValueEnum>::from_str(name, true).map_err(|_| {
            let names: Vec<_> = Self::value_variants().iter().map(|t| t.name()).collect();
            format!("unknown lie {name:?}; choose one of {}", names.join(", "))
        })
    }
}
