//! Chooses the document and the ballot of a removal. Every operator's command makes the same choice
//! from the same proposals, and nothing that the thief does can steer it.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use quorate_protocol::RulesDigest;

/// A remaining trustee's proposal of the removal.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) proposer: String,
    /// The number in the ballot's id, which grows with each proposal.
    pub(super) number: u64,
    pub(super) digest: RulesDigest,
    /// How many assets its handover moves.
    pub(super) assets: usize,
    pub(super) is_open: bool,
    /// The trustees that have abstained in its ballot, which is final.
    pub(super) abstainers: BTreeSet<String>,
}

/// The candidates, beginning with the document that all should propose.
///
/// Documents differ only on Cosmos and Solana, where the proposer names the new account and the
/// assets. The order does not depend on the ballots, so a repeated proposal changes nobody's mind.
pub(super) fn by_preference(candidates: &[Candidate]) -> Vec<&Candidate> {
    let mut all = Vec::from_iter(candidates);
    all.sort_by_key(|candidate| (Reverse(candidate.assets), candidate.digest.0));
    all
}

/// The trustees that have proposed this document, even if their ballots have ended.
pub(super) fn proposers(candidates: &[Candidate], digest: RulesDigest) -> BTreeSet<&str> {
    let same = candidates
        .iter()
        .filter(|candidate| candidate.digest == digest);
    same.map(|candidate| candidate.proposer.as_str()).collect()
}

/// The earliest open ballot for this document in which t of its proposers can still vote.
pub(super) fn ballot(
    candidates: &[Candidate],
    digest: RulesDigest,
    threshold: usize,
) -> Option<&Candidate> {
    let proposers = proposers(candidates, digest);
    let can_decide = |candidate: &&Candidate| {
        let able = proposers
            .iter()
            .filter(|name| !candidate.abstainers.contains(**name));
        candidate.digest == digest && candidate.is_open && able.count() >= threshold
    };
    let usable = candidates.iter().filter(can_decide);
    usable.min_by_key(|candidate| candidate.number)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WANTED: RulesDigest = RulesDigest([2; 32]);

    fn by(proposer: &str, number: u64) -> Candidate {
        Candidate {
            proposer: proposer.into(),
            number,
            digest: WANTED,
            assets: 1,
            is_open: true,
            abstainers: BTreeSet::new(),
        }
    }

    #[test]
    fn nobody_votes_before_t_have_proposed_and_then_all_in_the_earliest_ballot_that_can_decide() {
        let chosen = |all: &[Candidate]| ballot(all, WANTED, 2).map(|candidate| candidate.number);
        let other = Candidate {
            digest: RulesDigest([1; 32]),
            ..by("dave", 1)
        };
        let mut all = vec![other, by("alice", 9)];
        assert_eq!(chosen(&all), None);
        all.push(by("bob", 10));
        assert_eq!(chosen(&all), Some(9));
        // Dave is not needed, because he has proposed something else.
        all[1].abstainers.insert("dave".into());
        assert_eq!(chosen(&all), Some(9));
        all[1].abstainers.insert("bob".into());
        assert_eq!(chosen(&all), Some(10));
        all[2].is_open = false;
        assert_eq!(chosen(&all), None);
        all[1] = by("alice", 11);
        assert_eq!(chosen(&all), Some(11));
    }

    #[test]
    fn the_document_with_the_most_assets_wins_whoever_was_first() {
        let lower_digest = Candidate {
            digest: RulesDigest([1; 32]),
            ..by("bob", 2)
        };
        let fuller = Candidate {
            digest: RulesDigest([3; 32]),
            assets: 2,
            ..by("dave", 3)
        };
        let all = [by("alice", 1), lower_digest, fuller];
        let order = by_preference(&all)
            .into_iter()
            .map(|candidate| &candidate.proposer);
        assert_eq!(Vec::from_iter(order), ["dave", "bob", "alice"]);
    }
}
