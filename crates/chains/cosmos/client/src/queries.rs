//! The protobuf messages of the queries, with the names of their modules' proto files and only the
//! fields that Quorate uses. A `required` field that an answer leaves out has its default value.

use prost::Message;
use quorate_cosmos_rules::sdk::Any;
use quorate_protocol::wire::CosmosCoin;

/// `cosmos.auth.v1beta1.QueryAccountRequest`.
#[derive(Message)]
pub(crate) struct QueryAccountRequest {
    #[prost(string, tag = 1)]
    pub(crate) address: String,
}

/// `cosmos.auth.v1beta1.QueryAccountResponse`.
#[derive(Message)]
pub(crate) struct QueryAccountResponse {
    #[prost(message, required, tag = 1)]
    pub(crate) account: Any,
}

/// `cosmos.auth.v1beta1.BaseAccount`.
#[derive(Clone, Message)]
pub(crate) struct BaseAccount {
    #[prost(string, tag = 1)]
    pub(crate) address: String,
    #[prost(uint64, tag = 3)]
    pub(crate) account_number: u64,
    #[prost(uint64, tag = 4)]
    pub(crate) sequence: u64,
}

/// The beginning of any account that extends another, such as `ModuleAccount`.
#[derive(Message)]
pub(crate) struct DerivedAccount {
    #[prost(bytes, tag = 1)]
    pub(crate) base_account: Vec<u8>,
}

/// `cosmos.auth.v1beta1.QueryModuleAccountsResponse`.
#[derive(Message)]
pub(crate) struct QueryModuleAccountsResponse {
    /// Each is an encoded [`Any`], so that one unreadable account does not hide the others.
    #[prost(bytes, repeated, tag = 1)]
    pub(crate) accounts: Vec<Vec<u8>>,
}

/// `cosmos.auth.v1beta1.Bech32PrefixResponse`.
#[derive(Message)]
pub(crate) struct Bech32PrefixResponse {
    #[prost(string, tag = 1)]
    pub(crate) bech32_prefix: String,
}

/// `cosmos.auth.v1beta1.QueryParamsResponse`.
#[derive(Message)]
pub(crate) struct QueryParamsResponse {
    #[prost(message, required, tag = 1)]
    pub(crate) params: Params,
}

/// `cosmos.auth.v1beta1.Params`.
#[derive(Clone, Copy, Message)]
pub(crate) struct Params {
    #[prost(uint64, tag = 1)]
    pub(crate) max_memo_characters: u64,
    #[prost(uint64, tag = 2)]
    pub(crate) tx_sig_limit: u64,
    #[prost(uint64, tag = 3)]
    pub(crate) tx_size_cost_per_byte: u64,
}

/// `cosmos.bank.v1beta1.QueryBalanceRequest`. `SpendableBalanceByDenom` takes the same fields.
#[derive(Message)]
pub(crate) struct QueryBalanceRequest {
    #[prost(string, tag = 1)]
    pub(crate) address: String,
    #[prost(string, tag = 2)]
    pub(crate) denom: String,
}

/// `cosmos.bank.v1beta1.QueryBalanceResponse`. `SpendableBalanceByDenom` returns the same field.
#[derive(Message)]
pub(crate) struct QueryBalanceResponse {
    #[prost(message, required, tag = 1)]
    pub(crate) balance: CosmosCoin,
}

/// `cosmos.bank.v1beta1.QueryAllBalancesRequest`.
#[derive(Message)]
pub(crate) struct QueryAllBalancesRequest {
    #[prost(string, tag = 1)]
    pub(crate) address: String,
    #[prost(message, required, tag = 2)]
    pub(crate) pagination: PageRequest,
}

/// `cosmos.bank.v1beta1.QueryAllBalancesResponse`.
#[derive(Message)]
pub(crate) struct QueryAllBalancesResponse {
    #[prost(message, repeated, tag = 1)]
    pub(crate) balances: Vec<CosmosCoin>,
    #[prost(message, required, tag = 2)]
    pub(crate) pagination: PageResponse,
}

/// `cosmos.base.query.v1beta1.PageRequest`.
#[derive(Message)]
pub(crate) struct PageRequest {
    #[prost(bytes, tag = 1)]
    pub(crate) key: Vec<u8>,
    #[prost(uint64, tag = 3)]
    pub(crate) limit: u64,
}

/// `cosmos.base.query.v1beta1.PageResponse`.
#[derive(Message)]
pub(crate) struct PageResponse {
    #[prost(bytes, tag = 1)]
    pub(crate) next_key: Vec<u8>,
}

/// `cosmos.bank.v1beta1.QuerySupplyOfRequest`.
#[derive(Message)]
pub(crate) struct QuerySupplyOfRequest {
    #[prost(string, tag = 1)]
    pub(crate) denom: String,
}

/// `cosmos.bank.v1beta1.QuerySupplyOfResponse`.
#[derive(Message)]
pub(crate) struct QuerySupplyOfResponse {
    #[prost(message, required, tag = 1)]
    pub(crate) amount: CosmosCoin,
}

/// `cosmos.bank.v1beta1.QuerySendEnabledRequest`.
#[derive(Message)]
pub(crate) struct QuerySendEnabledRequest {
    #[prost(string, repeated, tag = 1)]
    pub(crate) denoms: Vec<String>,
}

/// `cosmos.bank.v1beta1.QuerySendEnabledResponse`.
#[derive(Message)]
pub(crate) struct QuerySendEnabledResponse {
    /// Each is an encoded [`SendEnabled`].
    #[prost(bytes, repeated, tag = 1)]
    pub(crate) send_enabled: Vec<Vec<u8>>,
}

/// `cosmos.bank.v1beta1.SendEnabled`.
#[derive(Message)]
pub(crate) struct SendEnabled {
    #[prost(bool, tag = 2)]
    pub(crate) enabled: bool,
}

/// `cosmos.tx.v1beta1.SimulateRequest`.
#[derive(Message)]
pub(crate) struct SimulateRequest {
    #[prost(bytes, tag = 2)]
    pub(crate) tx_bytes: Vec<u8>,
}

/// `cosmos.tx.v1beta1.SimulateResponse`.
#[derive(Message)]
pub(crate) struct SimulateResponse {
    #[prost(message, required, tag = 1)]
    pub(crate) gas_info: GasInfo,
}

/// `cosmos.base.abci.v1beta1.GasInfo`.
#[derive(Message)]
pub(crate) struct GasInfo {
    #[prost(uint64, tag = 2)]
    pub(crate) gas_used: u64,
}

/// `cosmos.base.node.v1beta1.ConfigResponse`.
#[derive(Message)]
pub(crate) struct ConfigResponse {
    #[prost(string, tag = 1)]
    pub(crate) minimum_gas_price: String,
}

/// `feemarket.feemarket.v1.ParamsResponse`.
#[derive(Message)]
pub(crate) struct ParamsResponse {
    #[prost(message, required, tag = 1)]
    pub(crate) params: MarketParams,
}

/// `feemarket.feemarket.v1.Params`.
#[derive(Message)]
pub(crate) struct MarketParams {
    #[prost(bool, tag = 11)]
    pub(crate) enabled: bool,
}

/// `feemarket.feemarket.v1.GasPriceRequest`.
#[derive(Message)]
pub(crate) struct GasPriceRequest {
    #[prost(string, tag = 1)]
    pub(crate) denom: String,
}

/// `feemarket.feemarket.v1.GasPriceResponse`.
#[derive(Message)]
pub(crate) struct GasPriceResponse {
    /// A `DecCoin`, which has the fields of a coin.
    #[prost(message, required, tag = 1)]
    pub(crate) price: CosmosCoin,
}

/// `osmosis.txfees.v1beta1.QueryBaseDenomResponse`.
#[derive(Message)]
pub(crate) struct QueryBaseDenomResponse {
    #[prost(string, tag = 1)]
    pub(crate) base_denom: String,
}

/// `osmosis.txfees.v1beta1.QueryEipBaseFeeResponse`.
#[derive(Message)]
pub(crate) struct QueryEipBaseFeeResponse {
    #[prost(string, tag = 1)]
    pub(crate) base_fee: String,
}
