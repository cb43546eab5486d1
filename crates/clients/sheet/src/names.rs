//! Recognises addresses, and the words with which people name units and networks. Words are compared
//! in lower case.

use quorate_protocol::wire::ChainTarget;

/// In the lists of units, slashes join the names of one unit. `¤` stands for any currency.
pub(crate) const CURRENCIES: &str = "usd/$/us$/dollar/dollars/dólares/美元 eur/€/euro/euros/欧元 \
    gbp/£/pound/pounds/sterling chf/franc/francs/franken jpy/¥/￥/yen/円 cny/rmb/yuan/元 \
    cad/c$/ca$ aud/a$/au$ nzd/nz$ sgd/s$ hkd/hk$ brl/r$/reais inr/₹/rupees krw/₩ rub/₽ try/₺ \
    uah/₴ ngn/₦/naira ils/₪ php/₱ vnd/₫ pln/zł czk/kč mxn/mx$/pesos sek nok dkk kr huf ron zar \
    aed sar ars clp cop idr thb myr twd kes egp pkr ¤/fiat";

/// The assets that are recognised even if the address book does not have them.
pub(crate) const ASSETS: &str = "eth/ether/ξ btc/xbt/bitcoin/bitcoins/₿ atom/atoms osmo sol usdc \
    usdt/tether usds pyusd dai xdai eurc eure weth wbtc steth wsteth pol/matic bnb avax xrp trx ltc";

/// Fractions and multiples of other units.
pub(crate) const SCALES: &str = "sat/sats/satoshi/satoshis msat/msats mbtc ubtc/µbtc/μbtc/bits wei \
    meth kwei mwei gwei szabo finney uatom uosmo uusdc lamport/lamports cent/cents pence micro milli \
    raw smallest minor atomic thousand/thousands/000/000s/k/tsd/tausend teur keur kusd \
    million/millions/m/mm/mn/mio billion/billions/bn";

/// Names that are also everyday words or names of people, and so need a sign that they mean more.
pub(crate) const EVERYDAY: &str = "base op optimism polygon gnosis scroll blast mantle sonic nova \
    avalanche noble hub cosmos stellar lightning liquid local test eth btc sol atom dai wei sat pol \
    bits try rub ron php cop cad kr sterling pound franken yen yuan fiat micro raw smallest minor \
    atomic szabo finney cent thousand million billion 000 k m mm mn bn";

/// What stands beside a unit or a network without naming one.
pub(crate) const FILLERS: &str = "amount amounts value betrag in on to pay paid net gross total \
    is are all crypto due payment us or and network chain smart one pos era beta c e";

/// A chain id, and all words that can describe that network.
const NETWORKS: [(&str, &str); 37] = [
    ("1", "ethereum eth mainnet"),
    ("10", "optimism op oeth mainnet"),
    ("56", "bnb bsc bep20 mainnet"),
    ("100", "gnosis gno xdai mainnet"),
    ("130", "unichain mainnet"),
    ("137", "polygon matic pol mainnet"),
    ("146", "sonic mainnet"),
    ("250", "fantom mainnet"),
    ("252", "fraxtal mainnet"),
    ("324", "zksync mainnet"),
    ("1284", "moonbeam mainnet"),
    ("5000", "mantle mainnet"),
    ("8453", "base mainnet"),
    ("42161", "arbitrum arb arb1 mainnet"),
    ("42170", "arbitrum arb nova mainnet"),
    ("42220", "celo mainnet"),
    ("43114", "avalanche avax mainnet"),
    ("59144", "linea mainnet"),
    ("80094", "berachain mainnet"),
    ("81457", "blast mainnet"),
    ("534352", "scroll mainnet"),
    ("84532", "base basesep sepolia testnet test"),
    ("421614", "arbitrum arb sepolia testnet test"),
    ("11155420", "optimism op sepolia testnet test"),
    ("11155111", "ethereum eth sepolia testnet test"),
    ("560048", "ethereum eth hoodi testnet test"),
    ("bitcoin", "bitcoin btc mainnet"),
    ("testnet4", "bitcoin btc testnet4 testnet test"),
    ("signet", "bitcoin btc signet testnet test"),
    ("cosmoshub-4", "cosmos cosmoshub hub atom mainnet"),
    ("noble-1", "cosmos noble mainnet"),
    ("osmosis-1", "cosmos osmosis mainnet"),
    (
        "5eykt4UsFv8P8NJdTREpY1vzqKqZKvdpKuc147dw2N9d",
        "solana sol mainnet",
    ),
    (
        "EtWTRABZaYq6iMfeYKouRu166VU2xqa1wcaWoxPkrZBG",
        "solana sol devnet test",
    ),
    (
        "4uhcVJyU9pJkvQyS88uRDiswHXSCkY3zQawwpjk2NsNY",
        "solana sol testnet test",
    ),
    (
        "",
        "anvil hardhat regtest local localhost localnet goerli holesky testnet3",
    ),
    (
        "",
        "starknet tron trc20 litecoin cardano polkadot stellar lightning liquid",
    ),
];

/// Whether a list has a word.
pub(crate) fn has(list: &str, word: &str) -> bool {
    list.split(' ').any(|it| it == word)
}

/// The words for any network.
pub(crate) fn networks() -> impl Iterator<Item = &'static str> {
    NETWORKS.iter().flat_map(|it| it.1.split(' '))
}

/// The words for the network of a cluster, whose native asset has this symbol.
pub(crate) fn network_of(chain: &ChainTarget, native: &str) -> String {
    let id = &*chain.chain_id;
    if let Some((_, known)) = NETWORKS.iter().find(|it| it.0 == id) {
        return (*known).to_owned();
    }
    let kind = chain
        .kind()
        .as_str_name()
        .trim_start_matches("CHAIN_KIND_")
        .to_lowercase();
    let family = match id {
        "1337" | "31337" => "ethereum eth anvil hardhat".into(),
        // A network with a number has a name of its own, as Base has.
        _ if is_numbered(chain) => "mainnet sepolia".into(),
        _ if id.contains("test") || !id.contains('-') => format!("{kind} {native}"),
        // An id such as `juno-1` can be a main network that the list lacks.
        _ => format!("{kind} {native} mainnet"),
    };
    format!(
        "{family} local localhost localnet devnet testnet test {}",
        words(id).join(" ")
    )
    .to_lowercase()
}

/// Whether the chain's id is a number, as on Ethereum.
pub(crate) fn is_numbered(chain: &ChainTarget) -> bool {
    chain.chain_id.parse::<u64>().is_ok()
}

/// Splits a text into words and signs, in their own letter case. `amountUSD` has two words.
pub(crate) fn words(text: &str) -> Vec<&str> {
    let (mut all, mut start) = (Vec::new(), 0);
    for (at, c) in text.char_indices() {
        let end = at + c.len_utf8();
        let word = &text[start..at];
        let letters = text[end..]
            .chars()
            .take(3)
            .take_while(|it| it.is_alphabetic())
            .count();
        if c.is_alphanumeric() {
            let is_hump = c.is_uppercase()
                && word.ends_with(char::is_lowercase)
                && (word.len() > 3
                    || word == "In"
                    || word.len() == 3 && text[end..].starts_with(char::is_lowercase));
            if is_hump
                || text[at..].starts_with("amount")
                || word.eq_ignore_ascii_case("amount") && letters > 0
            {
                all.push(word);
                start = at;
            }
            continue;
        }
        match c {
            // `$ETH` is a ticker, and `CA$` is one sign.
            '$' if letters == 3 => all.push(word),
            '$' if CURRENCIES.contains(&format!("/{}$", word.to_lowercase())) => {
                all.push(&text[start..end])
            }
            _ if "$€£¥￥₹₩₽₺₴₦₪₱₫₿¤([=≈".contains(c) => {
                all.extend([word, &text[at..end]])
            }
            _ => all.push(word),
        }
        start = end;
    }
    all.push(&text[start..]);
    all.retain(|it| !it.is_empty());
    all
}

/// Whether a text has any word of a list.
pub(crate) fn mentions(text: &str, list: &str) -> bool {
    words(text).iter().any(|it| has(list, &it.to_lowercase()))
}

/// Whether a word is written like a ticker, such as `TEC`, `USDe` or `1INCH`.
pub(crate) fn is_ticker(word: &str) -> bool {
    let capitals = word.bytes().filter(u8::is_ascii_uppercase).count();
    let mut letters = word.strip_prefix('1').unwrap_or(word).bytes();
    word.len() <= 6 && capitals >= 3 && letters.all(|byte| byte.is_ascii_alphabetic())
}

/// Whether a text looks like an address of any chain. Only the node validates addresses.
pub(crate) fn is_address(text: &str) -> bool {
    let is_base58 = (33..=44).contains(&text.len())
        && text
            .chars()
            .all(|it| it.is_ascii_alphanumeric() && !"0OIl".contains(it));
    let is_bech32 = text.rsplit_once('1').is_some_and(|(prefix, data)| {
        data.len() >= 38
            && prefix
                .chars()
                .all(|it| it.is_ascii_alphanumeric() || ":@_-".contains(it))
            && data.chars().all(|it| it.is_ascii_alphanumeric())
    });
    is_base58 || is_bech32 || text.len() >= 42 && text.contains("0x")
}
