//! Describes networks and hosted providers that cannot run in a test, as settings for the proxy.
//! Each profile names the source of its figures.

use std::time::Duration;

/// An error as a provider sends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Complaint {
    /// The HTTP status.
    pub status: u16,
    /// The JSON-RPC error code.
    pub code: i64,
    /// The message.
    pub message: &'static str,
}

/// What a network or a provider does differently from a local archive node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Profile {
    /// Its name.
    pub name: &'static str,
    /// The time between two blocks. The proxy makes no blocks: the test does.
    pub block_time: Duration,
    /// How many blocks the final one is behind the latest, just before it rises.
    pub finality_lag: Option<u64>,
    /// By how many blocks the final one rises at once.
    pub finality_step: u64,
    /// How many blocks later than other providers it learns of each such rise.
    pub finality_delay: u64,
    /// Of how many blocks it keeps the state.
    pub keeps_states: Option<u64>,
    /// The most blocks in one log query, and the answer to a wider one.
    pub log_range: Option<(u64, Complaint)>,
    /// The most requests in one second, and the answer to further ones.
    pub rate: Option<(usize, Complaint)>,
    /// The `NUMBER` opcode gives one number for each 48 blocks, as on Arbitrum.
    pub l1_numbers: bool,
    /// Its headers say that number, in the field `l1BlockNumber`.
    pub l1_field: bool,
    /// The most bytes in a transaction.
    pub most_bytes: usize,
    /// The least tip that its pool takes, in wei.
    pub least_tip: u128,
    /// The L1 fee for each byte of a transaction, in wei.
    pub l1_fee: u128,
}

const fn complaint(status: u16, code: i64, message: &'static str) -> Complaint {
    Complaint {
        status,
        code,
        message,
    }
}

impl Default for Profile {
    fn default() -> Self {
        Self::LOCAL
    }
}

impl Profile {
    /// No difference. geth's pool takes 128 KiB.
    pub const LOCAL: Self = Self {
        name: "local",
        block_time: Duration::from_secs(1),
        finality_lag: None,
        finality_step: 1,
        finality_delay: 0,
        keeps_states: None,
        log_range: None,
        rate: None,
        l1_numbers: false,
        l1_field: false,
        most_bytes: 128 * 1024,
        least_tip: 0,
        l1_fee: 0,
    };

    /// Mainnet or Sepolia through one's own geth. A block is final after two to three epochs of
    /// 32 slots, and a full node keeps 128 states.
    pub const MAINNET: Self = Self {
        name: "mainnet, full node",
        block_time: Duration::from_secs(12),
        finality_lag: Some(95),
        keeps_states: Some(128),
        ..Self::LOCAL
    };

    /// Infura's free plan allows 500 credits a second, and most requests cost 80
    /// (docs.metamask.io/services/get-started/pricing). The error is from its page on rate
    /// limits, and the limit on logs from github.com/INFURA/infura/issues/237.
    pub const INFURA: Self = Self {
        name: "mainnet, Infura free",
        keeps_states: None,
        log_range: Some((
            10_000,
            complaint(200, -32602, "range exceeds limit of 10000"),
        )),
        rate: Some((
            6,
            complaint(429, -32005, "project ID request rate exceeded"),
        )),
        ..Self::MAINNET
    };

    /// Alchemy's free plan allows 500 compute units a second, which is about 20 requests
    /// (its pricing and error references). The words on logs are from users' reports.
    pub const ALCHEMY: Self = Self {
        name: "mainnet, Alchemy free",
        keeps_states: None,
        log_range: Some((
            10,
            complaint(
                400,
                -32600,
                "Under the Free tier plan, you can make eth_getLogs requests with up to a 10 block range.",
            ),
        )),
        rate: Some((
            20,
            complaint(
                429,
                429,
                "Your app has exceeded its compute units per second capacity.",
            ),
        )),
        ..Self::MAINNET
    };

    /// QuickNode's free plan. Both limits and their words are from users' reports.
    pub const QUICKNODE: Self = Self {
        name: "mainnet, QuickNode free",
        keeps_states: None,
        log_range: Some((
            5,
            complaint(
                413,
                -32615,
                "eth_getLogs is limited to a 5 range, upgrade from discover plan",
            ),
        )),
        rate: Some((
            15,
            complaint(
                429,
                -32007,
                "15/second request limit reached - reduce calls per second",
            ),
        )),
        ..Self::MAINNET
    };

    /// Base through one's own op-geth. Blocks take 2 s and are final after about 20 minutes
    /// (docs.base.org, "Transaction finality"). The L1 fee varies, and this one is high.
    /// A node asks for Ethereum's finality once in 384 s (the default of op-node's flag
    /// `l1.epoch-poll-interval`), so its final block rises by about 192 blocks at once.
    pub const BASE: Self = Self {
        name: "Base, full node",
        block_time: Duration::from_secs(2),
        finality_lag: Some(600),
        finality_step: 192,
        l1_fee: 100_000_000_000,
        ..Self::MAINNET
    };

    /// A second sound provider of Base, whose timer runs half a period after that of [`Self::BASE`].
    pub const BASE_LATE: Self = Self {
        name: "Base, full node with a later timer",
        finality_delay: 96,
        ..Self::BASE
    };

    /// Arbitrum One through one's own Nitro node. Blocks take 250 ms, the sequencer takes
    /// 95,000 bytes, and a node keeps 30 minutes of states (Nitro's `sequencer.go` and
    /// `blockchain.go`). A block is final about 13 minutes after its batch was posted
    /// (docs.arbitrum.io, "Finality and reorgs").
    pub const ARBITRUM: Self = Self {
        name: "Arbitrum One, full node",
        block_time: Duration::from_millis(250),
        finality_lag: Some(3_400),
        keeps_states: Some(7_200),
        l1_numbers: true,
        l1_field: true,
        most_bytes: 95_000,
        ..Self::LOCAL
    };

    /// Polygon PoS through one's own bor. Its pool wants a tip of 25 gwei (bor's
    /// `validation.go`), and a block is final after 2 to 4 s (docs.polygon.technology).
    pub const POLYGON: Self = Self {
        name: "Polygon PoS, full node",
        block_time: Duration::from_secs(2),
        finality_lag: Some(2),
        least_tip: 25_000_000_000,
        ..Self::MAINNET
    };

    /// All that stand for something real.
    pub const ALL: [Self; 8] = [
        Self::MAINNET,
        Self::INFURA,
        Self::ALCHEMY,
        Self::QUICKNODE,
        Self::BASE,
        Self::BASE_LATE,
        Self::ARBITRUM,
        Self::POLYGON,
    ];

    /// The height that it calls final, unless it leaves that to the real node.
    pub fn final_height(&self, latest: u64) -> Option<u64> {
        let most_behind = self.finality_lag? + self.finality_delay;
        let lowest = latest.saturating_sub(most_behind);
        Some(lowest.next_multiple_of(self.finality_step))
    }
}
