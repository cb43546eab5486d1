//! Names the networks, and says which software they run.

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stack {
    Ethereum,
    Arbitrum,
    ZkSync,
}

const KNOWN: [(u64, &str, Stack); 13] = [
    (1, "Ethereum mainnet", Stack::Ethereum),
    (10, "OP Mainnet", Stack::Ethereum),
    (137, "Polygon PoS", Stack::Ethereum),
    (300, "ZKsync Era Sepolia", Stack::ZkSync),
    (324, "ZKsync Era", Stack::ZkSync),
    (8453, "Base", Stack::Ethereum),
    (42161, "Arbitrum One", Stack::Arbitrum),
    (42170, "Arbitrum Nova", Stack::Arbitrum),
    (84532, "Base Sepolia", Stack::Ethereum),
    (421_614, "Arbitrum Sepolia", Stack::Arbitrum),
    (560_048, "Hoodi", Stack::Ethereum),
    (11_155_111, "Sepolia", Stack::Ethereum),
    (11_155_420, "OP Sepolia", Stack::Ethereum),
];

fn known(chain_id: u64) -> Option<(&'static str, Stack)> {
    let found = KNOWN.iter().find(|(id, _, _)| *id == chain_id);
    found.map(|(_, name, stack)| (*name, *stack))
}

/// The name of a network, such as "Base (chain 8453)".
pub fn network_name(chain_id: u64) -> String {
    match known(chain_id) {
        Some((name, _)) => format!("{name} (chain {chain_id})"),
        None => format!("chain {chain_id}"),
    }
}

/// What Safe puts before an address on a network, as in `eth:0x…` (EIP-3770).
pub fn address_prefix(chain_id: u64) -> Option<&'static str> {
    Some(match chain_id {
        // The development chains of geth and anvil stand in for mainnet.
        1 | 1337 | 31337 => "eth",
        10 => "oeth",
        56 => "bnb",
        100 => "gno",
        137 => "matic",
        8453 => "base",
        42161 => "arb1",
        42170 => "arb-nova",
        42220 => "celo",
        43114 => "avax",
        59144 => "linea",
        84532 => "basesep",
        421_614 => "arb-sep",
        534_352 => "scr",
        560_048 => "hoe",
        11_155_111 => "sep",
        11_155_420 => "opsep",
        _ => return None,
    })
}

/// A warning if a network's own coin is not ether. The coin keeps the symbol ETH, because derived ids
/// and policies contain that symbol.
pub fn other_coin(chain_id: u64) -> Option<String> {
    let coin = match chain_id {
        56 => "BNB",
        100 => "xDAI",
        137 => "POL",
        42220 => "CELO",
        43114 => "AVAX",
        _ => return None,
    };
    Some(format!(
        "on {}, \"1 ETH\" pays 1 {coin}, and not ether. Check that amounts in ETH are meant as {coin}",
        network_name(chain_id)
    ))
}

/// Why a network is not supported, if its chain id alone shows that.
pub fn unsupported(chain_id: u64) -> Option<&'static str> {
    let (_, stack) = known(chain_id)?;
    (stack == Stack::ZkSync).then_some(
        "its own virtual machine derives contract addresses and counts gas differently from \
         Ethereum, so money sent to the account's address could be lost",
    )
}

/// Whether a network is known to run Arbitrum's software.
pub fn is_arbitrum(chain_id: u64) -> bool {
    known(chain_id).is_some_and(|(_, stack)| stack == Stack::Arbitrum)
}
