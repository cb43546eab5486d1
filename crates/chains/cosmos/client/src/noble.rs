//! Warns of the reported end of Noble's USDC, on Noble itself and on the chains that have presets.
//!
//! The source is the proposal `signaling/archway.md` in <https://github.com/disperze/usdc-migration>.
//! Every text must be true before and after the date, because a command does not know whether the
//! pause has really begun.

use quorate_chain::Notice;
use quorate_protocol::payment::Address;
use quorate_protocol::wire::ChainTarget;

/// Noble's chain id.
pub(crate) const CHAIN_ID: &str = "noble-1";

/// The name of Noble's preset up to release 0.3.0.
const PRESET: &str = "noble";

/// Each chain id, with the denomination that USDC has there when it comes directly from Noble. The
/// same denomination can be another token elsewhere, because it is the hash of a channel's number.
const VOUCHERS: [(&str, &str); 2] = [
    // transfer/channel-536/uusdc
    (
        "cosmoshub-4",
        "ibc/F663521BF1836B00F5F177680F74BFB9A8B5654A694D0D2BC249E03CF2509013",
    ),
    // transfer/channel-750/uusdc
    (
        "osmosis-1",
        "ibc/498A0751C798A0D9A389AA3691123DADA57DAA4FE165D5C75894505B876BA6E4",
    ),
];

const REPORT: &str = "The validator Disperze reports, in a governance proposal for Archway, that \
    Circle pauses USDC on Noble from 12 January 2027. This was not compared with Circle's own notice";

const LOCKS_THE_ACCOUNT: &str = "Fees on Noble are paid in that USDC, so no payment, handover or \
    recovery can leave the account during the pause";

const MANUAL: &str = "\"Noble and its USDC\" in docs/chains/cosmos.md";

/// Says why Noble's preset is refused, if this is its name.
pub(crate) fn withdrawn_preset(name: &str) -> Option<Notice> {
    if !name.trim().eq_ignore_ascii_case(PRESET) {
        return None;
    }
    Some(Notice {
        report: format!("{REPORT}. {LOCKS_THE_ACCOUNT}"),
        advice: format!(
            "choose another network. If you already have an account on Noble, follow {MANUAL}"
        ),
    })
}

/// Warns an account that is on Noble, or whose fee asset or one of whose tokens is USDC from Noble.
pub(crate) fn notice(chain: &ChainTarget, tokens: &[Address]) -> Option<Notice> {
    if chain.chain_id == CHAIN_ID {
        return Some(Notice {
            report: format!("{REPORT}. {LOCKS_THE_ACCOUNT}"),
            advice: format!(
                "do not fund this account, and move its money off Noble while you can. If transfers \
                 have already stopped, keep all keys and backups, and do not pay a waiting payment in \
                 another way, because it can still be paid if transfers resume. See {MANUAL}"
            ),
        });
    }
    let (_, voucher) = VOUCHERS.iter().find(|(id, _)| *id == chain.chain_id)?;
    let is_fee_asset = chain.cosmos.iter().any(|fees| fees.denom == *voucher);
    let is_token = tokens.iter().any(|token| token.as_str() == *voucher);
    if !is_fee_asset && !is_token {
        return None;
    }
    Some(Notice {
        report: format!(
            "{REPORT}. The token {voucher} is USDC from Noble, and cannot be redeemed during the pause"
        ),
        advice: format!(
            "accept no more USDC from Noble, and redeem or exchange it while you can. During a \
             pause, ask each payee first whether it still accepts the token. See {MANUAL}"
        ),
    })
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::CosmosNetwork;
    use sha2::{Digest as _, Sha256};

    use super::*;

    fn chain(chain_id: &str, fee_denom: &str) -> ChainTarget {
        ChainTarget {
            chain_id: chain_id.into(),
            cosmos: Some(CosmosNetwork {
                denom: fee_denom.into(),
                ..CosmosNetwork::default()
            }),
            ..ChainTarget::default()
        }
    }

    #[test]
    fn only_noble_is_withdrawn_and_warned_of() {
        for name in ["noble", "Noble", " noble "] {
            assert!(withdrawn_preset(name).is_some(), "{name}");
        }
        assert!(notice(&chain("noble-1", "uusdc"), &[]).is_some());
        for name in ["noble-1", "cosmoshub", "osmosis", "local", "juno-1"] {
            assert_eq!(withdrawn_preset(name), None, "{name}");
        }
        for chain_id in ["cosmoshub-4", "osmosis-1", "quorate-test-1", "juno-1"] {
            let tokens = [Address::canonical("uusdc")];
            assert_eq!(notice(&chain(chain_id, "uusdc"), &tokens), None);
        }
    }

    #[test]
    fn usdc_from_noble_is_recognised_only_on_the_chain_of_its_channel() {
        for (chain_id, channel) in [("cosmoshub-4", 536), ("osmosis-1", 750)] {
            let hash = Sha256::digest(format!("transfer/channel-{channel}/uusdc"));
            let denom = format!("ibc/{}", hex::encode_upper(hash));
            let tokens = [Address::canonical("ufoo"), Address::canonical(&denom)];
            assert!(notice(&chain(chain_id, "uatom"), &tokens).is_some());
            assert!(notice(&chain(chain_id, &denom), &[]).is_some());
            assert_eq!(notice(&chain("juno-1", &denom), &tokens), None);
        }
    }
}
