//! Reads the paying account's balance of ether or of an ERC-20 token.

use quorate_ethereum_rules::{ChainAddress, abi};
use serde_json::json;

use super::encoding::{Data, data};
use super::rpc::{Endpoints, RpcError};
use quorate_chain::ChainError;

/// Returns the balance at the latest block.
pub(super) async fn of(
    endpoints: &Endpoints,
    account: &ChainAddress,
    token: Option<ChainAddress>,
) -> Result<u128, ChainError> {
    let unavailable = |error: RpcError| ChainError::Unavailable(error.to_string());
    let Some(token) = token else {
        let asked = endpoints.ask("eth_getBalance", json!([account.to_lower(), "latest"]));
        let text: String = asked.await.map_err(unavailable)?;
        let wei = text.strip_prefix("0x").and_then(saturating);
        let why = "the endpoint's balance is not a valid number";
        return wei.ok_or_else(|| ChainError::Unavailable(why.into()));
    };
    let not_a_token = || {
        ChainError::Settings(format!(
            "{token} does not answer balanceOf as an ERC-20 token does: check the token's address"
        ))
    };
    let selector = abi::selector("balanceOf(address)");
    let input = [&selector[..], &abi::address(account)].concat();
    let call = json!([{"to": token.to_lower(), "data": data(&input)}, "latest"]);
    match endpoints.ask("eth_call", call).await {
        Ok(Data(answer)) => (answer.get(..32))
            .and_then(|word| saturating(&hex::encode(word)))
            .ok_or_else(not_a_token),
        Err(error) if error.is_verdict() => Err(not_a_token()),
        Err(error) => Err(unavailable(error)),
    }
}

/// Parses hexadecimal digits. A number that is too large becomes `u128::MAX`.
fn saturating(digits: &str) -> Option<u128> {
    let is_number = !digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_number.then(|| u128::from_str_radix(digits, 16).unwrap_or(u128::MAX))
}
