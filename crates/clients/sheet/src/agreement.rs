//! Compares the units, accounts and networks that a file names with what the node would pay.

mod addresses;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Range;

use quorate_invoice::amount::is_sat;
use quorate_invoice::{listed, quoted};
use quorate_protocol::compose;
use quorate_protocol::message::Message;
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{Asset, ChainTarget, ItemReview};

use crate::labels::{ACCOUNT, Label, NETWORK, Topic};
use crate::names::{
    self, ASSETS, CURRENCIES, EVERYDAY, FILLERS, SCALES, has, is_address, is_ticker, mentions,
    words,
};
use crate::note::Note;
use crate::prose::{Word, is_plain};
use crate::rows::Row;

/// One doubt stops a file, so the search ends after this many.
const MOST_DOUBTS: usize = 50;

/// A first name that is also the code of the Romanian leu. "Total Ron" is the sum that a person is
/// paid, whereas "Total RON" and "total ron" name the currency.
const FIRST_NAME_LIKE_A_CURRENCY: &str = "Ron";

/// A heading such as "Wallet" does not say whose address it is.
const PAYEE_INSTEAD: &str = "If that is the payee's wallet instead, it is not the one that would be \
                             paid, so ask the payee which is right. ";

/// What a node says about the account that it pays from.
#[derive(Clone, Debug, Default)]
pub struct Payer {
    /// The network and the address, from the rules in force.
    pub chain: ChainTarget,
    /// The assets of the address book. The first is the native one.
    pub assets: Vec<Asset>,
    /// The account's name. It is empty if the node knows none.
    pub account: String,
    /// The names of the trustee's other accounts.
    pub others: Vec<String>,
}

impl Payer {
    /// The asset with this symbol or address.
    pub(crate) fn asset(&self, text: &str) -> Option<&Asset> {
        self.assets
            .iter()
            .find(|it| it.symbol.eq_ignore_ascii_case(text) || is_same(&it.token, text))
    }
}

/// Whether a text is an address, with or without a prefix such as `eth:`.
fn is_same(address: &str, text: &str) -> bool {
    !address.is_empty()
        && text
            .rsplit(':')
            .take(1)
            .any(|it| it.eq_ignore_ascii_case(address))
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Currency,
    Asset,
    Scale,
    Network,
    Account,
}

/// Something that a text names.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Name<'a> {
    kind: Kind,
    /// The usual name in lower case.
    usual: String,
    written: &'a str,
}

struct Judge<'a> {
    payer: &'a Payer,
    /// The kind and the usual name for each name of a unit.
    units: HashMap<String, (Kind, String)>,
    networks: HashSet<&'static str>,
    /// The words for the payer's network.
    network: String,
    /// The numbers of the rows, by the unit that the node has read and by the file's own spelling.
    rows: BTreeMap<(&'a str, String), Vec<usize>>,
    /// The addresses that are paid, in lower case.
    payees: HashSet<String>,
    /// Whether each row has its own account, so that a title may name several.
    has_accounts: bool,
}

pub(crate) fn doubts(
    labels: &[Label],
    rows: &[Row],
    reviews: &[ItemReview],
    payer: &Payer,
) -> Vec<Note> {
    let judge = Judge::new(rows, reviews, payer);
    let mut seen = HashSet::new();
    labels
        .iter()
        .flat_map(|label| judge.doubts(label))
        .chain(addresses::doubts(labels, rows, reviews, payer))
        .filter(|note| seen.insert(note.message.text.clone()))
        .take(MOST_DOUBTS)
        .collect()
}

impl<'a> Judge<'a> {
    fn new(rows: &'a [Row], reviews: &'a [ItemReview], payer: &'a Payer) -> Self {
        let mut units = HashMap::new();
        for asset in &payer.assets {
            let [symbol, token] = [&asset.symbol, &asset.token].map(|it| it.to_lowercase());
            // On Cosmos, the name of a token is also that of its smallest unit.
            units.insert(token.clone(), (Kind::Scale, token));
            units.insert(symbol.clone(), (Kind::Asset, symbol));
        }
        units.extend(
            payer
                .chain
                .cosmos
                .iter()
                .map(|it| (it.denom.clone(), (Kind::Scale, it.denom.clone()))),
        );
        units.retain(|it, _| !it.is_empty() && !has(FILLERS, it));
        for (kind, list) in [
            (Kind::Currency, CURRENCIES),
            (Kind::Asset, ASSETS),
            (Kind::Scale, SCALES),
        ] {
            for names in list.split(' ').map(|it| it.split('/')) {
                let usual: String = names.clone().take(1).collect();
                units.extend(names.map(|it| (it.to_owned(), (kind, usual.clone()))));
            }
        }
        let (mut numbers, mut payees) = (BTreeMap::<_, Vec<_>>::new(), HashSet::new());
        for (row, review) in rows.iter().zip(reviews) {
            let key = match (&row.item.what, &review.payment) {
                (Some(What::Order(order)), Some(paid)) => {
                    payees.insert(paid.payee.to_lowercase());
                    // The node describes a payment in sat as one in BTC.
                    (
                        if is_sat(&order.asset) {
                            &*order.asset
                        } else {
                            &*paid.asset
                        },
                        order.asset.to_lowercase(),
                    )
                }
                _ => Default::default(),
            };
            numbers.entry(key).or_default().push(row.line);
        }
        Self {
            payer,
            units,
            networks: names::networks()
                .filter(|_| !payer.chain.chain_id.is_empty())
                .collect(),
            network: names::network_of(
                &payer.chain,
                payer.assets.first().map_or("", |it| &it.symbol),
            ),
            rows: numbers,
            payees,
            has_accounts: rows.iter().any(|it| it.account.is_some()),
        }
    }

    fn doubts(&self, label: &Label) -> Vec<Note> {
        // A column under any heading counts if its cells are nothing but names. A few departments
        // that are called Base do not make it a column of networks.
        let count = |is_counted: &dyn Fn(&str) -> bool| -> usize {
            label
                .texts
                .iter()
                .filter(|it| is_counted(it.0))
                .map(|it| it.1.len())
                .sum()
        };
        let is_clear = |text: &str| self.is_name(text) && !has(EVERYDAY, &text.to_lowercase());
        let (names, all) = (count(&|it| self.is_name(it)), count(&|_| true));
        let has_names = label.topic != Topic::Names
            && (names == all || 2 * names >= all && count(&is_clear) > 0);

        let mut found = BTreeMap::<_, BTreeSet<usize>>::new();
        for (text, ranges) in &label.texts {
            let is_name = has_names && self.is_name(text);
            let units = match label.topic {
                Topic::Unit | Topic::Heading { .. } | Topic::OnlyUnit | Topic::Prose => {
                    self.units_in(text, label.topic)
                }
                Topic::Currency | Topic::Token => self.currencies_in(text, label.topic),
                Topic::Names | Topic::Unknown if is_name || is_clear(text) => {
                    self.units_in(text, label.topic)
                }
                _ => Vec::new(),
            };
            let place = self.other_place(text, label, is_name);
            if units.is_empty() && place.is_none() || found.len() >= MOST_DOUBTS {
                continue;
            }
            for range in ranges {
                let rows = self.rows_in(range, &label.asset);
                for (symbol, lines) in &rows {
                    let unit = self
                        .other_unit(&units, symbol, &rows)
                        .map(|it| (it.kind, it.written, *symbol));
                    if let Some(key) = place.map(|(kind, it)| (kind, it, "")).or(unit) {
                        // Thousands of remarks may each speak of all rows.
                        let known = found.entry(key).or_default();
                        if !lines.last().is_some_and(|it| known.contains(it)) {
                            known.extend(*lines);
                        }
                    }
                }
            }
        }
        found
            .into_iter()
            .map(|((kind, name, symbol), rows)| self.note(label, kind, name, symbol, rows))
            .collect()
    }

    fn rows_in(&self, range: &Range<usize>, asset: &str) -> Vec<(&'a str, &[usize])> {
        let all = self
            .rows
            .iter()
            .filter(|it| asset.is_empty() || it.0.1 == asset);
        let all = all.map(|((symbol, _), lines)| {
            let [start, end] =
                [range.start, range.end].map(|end| lines.partition_point(|it| *it < end));
            (*symbol, &lines[start..end])
        });
        all.filter(|it| !it.1.is_empty()).collect()
    }

    /// Whether a cell has nothing but the name of a unit, a network or an account.
    fn is_name(&self, text: &str) -> bool {
        let is_known = |it: &String| self.units.contains_key(it) || self.networks.contains(&**it);
        let words = words(text).into_iter().map(str::to_lowercase);
        let mut words = words
            .filter(|it| !has(FILLERS, it) && !has("( k m 000", it))
            .peekable();
        let mut accounts = self.payer.others.iter().chain([&self.payer.account]);
        words.peek().is_some() && words.all(|it| is_known(&it))
            || self.payer.asset(text).is_some()
            || accounts.any(|it| it.eq_ignore_ascii_case(text))
    }

    /// The units in a cell of a column of currencies. A cell without a known one names an unknown one.
    fn currencies_in<'t>(&self, text: &'t str, topic: Topic) -> Vec<Name<'t>> {
        let mut units = self.units_in(text, topic);
        if units.is_empty() && self.has_unknown_word(text) {
            units.push(Name {
                kind: Kind::Scale,
                usual: text.to_lowercase(),
                written: text,
            });
        }
        units
    }

    /// Whether a cell has a word that is neither a filler nor the name of a network.
    fn has_unknown_word(&self, text: &str) -> bool {
        // ERC-20 is the standard of tokens on every network like Ethereum.
        let is_standard =
            |word: &str| has("erc erc20 eip155", word) && names::is_numbered(&self.payer.chain);
        let is_unknown = |word: String| {
            word.starts_with(char::is_alphabetic)
                && !has(FILLERS, &word)
                && !has(&self.network, &word)
                && !self.networks.contains(&*word)
                && !is_standard(&word)
        };
        let mut words = words(text).into_iter().map(str::to_lowercase);
        !text.eq_ignore_ascii_case("n/a") && words.any(is_unknown)
    }

    fn units_in<'t>(&self, text: &'t str, topic: Topic) -> Vec<Name<'t>> {
        // A token's address, or a symbol such as USDC.e.
        let token = self
            .payer
            .asset(text)
            .filter(|_| topic == Topic::Token || is_address(text) || words(text).len() > 1);
        if token.is_some() || is_address(text) && !text.contains(' ') && topic != Topic::Prose {
            let usual = token.map_or(text, |it| &it.symbol).to_lowercase();
            return vec![Name {
                kind: Kind::Asset,
                usual,
                written: text,
            }];
        }
        let (mut words, has_fees) = (Word::all(text), mentions(text, "fee fees"));
        // An exchange rate such as EUR/USD is the unit of no amount.
        let is_rate = |pair: &[Word<'_>]| {
            self.units.contains_key(&pair[0].lower)
                && self
                    .units
                    .get(&pair[1].lower)
                    .is_some_and(|it| it.0 == Kind::Currency)
                && text.contains(&format!("{}/{}", pair[0].written, pair[1].written))
        };
        if matches!(topic, Topic::Prose | Topic::Names)
            && let Some(at) = words.windows(2).position(is_rate)
        {
            words.drain(at..at + 2);
        }
        let name = |word: &Word<'t>| {
            let Word {
                written,
                lower,
                before,
                after,
                ..
            } = word;
            let may_be_unit = match topic {
                Topic::OnlyUnit => true,
                Topic::Heading { has_tickers } => {
                    has("( [ in", before) || has_tickers && is_ticker(written)
                }
                _ => false,
            };
            let is_unknown =
                may_be_unit && !has(FILLERS, lower) && !self.networks.contains(&**lower);
            let unknown = (is_unknown || lower == "base" && after == "units")
                .then(|| (Kind::Scale, lower.clone()));
            let (kind, mut usual) = self.units.get(lower).cloned().or(unknown)?;
            let is_stated = has("in en currency unit units token asset", before);
            let is_everyday = has(EVERYDAY, lower)
                || kind == Kind::Asset && !ASSETS.contains(&**lower)
                || has("bitcoin euro", lower);
            let is_symbol = lower.len() > 2 && written.chars().skip(1).any(char::is_uppercase)
                || lower == "euro";
            let is_meant = is_stated
                || !is_everyday
                || is_symbol && is_plain(after)
                || word.follows("total") && *written != FIRST_NAME_LIKE_A_CURRENCY
                || self.units.contains_key(before)
                || self.units.contains_key(after) && lower != "000";
            // Fees in a currency are what a payee charges, and fees in an asset are the network's.
            let is_aside = word.is_aside || has_fees && kind == Kind::Asset;
            if topic == Topic::Prose && (is_aside || !is_meant) {
                return None;
            }
            // "BTC payroll" says which money is paid, and not that its amounts are whole coins.
            if usual == "btc"
                && !is_stated
                && (lower == "bitcoin" && topic == Topic::Unknown
                    || topic == Topic::Prose && !word.follows("total"))
            {
                usual = "bitcoin".into();
            }
            Some(Name {
                kind,
                usual,
                written,
            })
        };
        Vec::from_iter(BTreeSet::from_iter(words.iter().filter_map(name)))
    }

    /// Whether an amount in this unit is the same amount of the asset with this symbol.
    fn fits(&self, unit: &Name<'_>, symbol: &str) -> bool {
        let (symbol, name) = (symbol.to_lowercase(), &*unit.usual);
        let is_named =
            |it: &&str| *it == name || self.units.get(*it).is_some_and(|it| it.1 == name);
        let is_in = |currency: &str| {
            symbol.contains(currency)
                || currency == "usd" && has("dai xdai wxdai gho frax", &symbol)
        };
        symbol == name
            || words(&symbol).iter().any(is_named)
            || match (unit.kind, name) {
                (_, "¤") => ["usd", "eur", "gbp", "chf", "jpy"].into_iter().any(is_in),
                (_, "bitcoin") => symbol.ends_with("btc") || is_sat(&symbol),
                (Kind::Currency, _) => name.len() == 3 && is_in(name),
                // The native asset is called ETH on every network like Ethereum.
                _ if symbol == "eth" => has("pol bnb avax xdai", name) && has(&self.network, name),
                _ => symbol
                    .strip_suffix(name)
                    .is_some_and(|wrapped| has("w cb", wrapped)),
            }
    }

    /// The unit that a row disagrees with. A text may list those of several rows, as in "ETH or USDC".
    fn other_unit<'n, 't>(
        &self,
        units: &'n [Name<'t>],
        symbol: &str,
        rows: &[(&str, &[usize])],
    ) -> Option<&'n Name<'t>> {
        let (own, others): (Vec<_>, Vec<_>) = units
            .iter()
            .partition(|it| symbol.is_empty() || self.fits(it, symbol));
        others.into_iter().find(|unit| {
            let is_listed = own
                .iter()
                .any(|it| (it.kind == Kind::Currency) == (unit.kind == Kind::Currency));
            !(is_listed
                && (unit.kind == Kind::Asset || rows.iter().any(|it| self.fits(unit, it.0))))
        })
    }

    /// The account or the network in a text, if it is not the payer's.
    fn other_place<'t>(
        &self,
        text: &'t str,
        label: &Label,
        is_name: bool,
    ) -> Option<(Kind, &'t str)> {
        // A column such as `wallet` may repeat each row's payee.
        let (topic, may_be_payees) = (label.topic, label.texts.len() > 1 || self.payees.len() == 1);
        let Payer {
            chain,
            account,
            others,
            ..
        } = self.payer;
        let is_cell = matches!(
            topic,
            Topic::Network | Topic::Account | Topic::Names | Topic::Unknown
        );
        let is_own = [account, &chain.chain_id]
            .iter()
            .any(|it| it.eq_ignore_ascii_case(text));
        if is_own || matches!(topic, Topic::Names | Topic::Unknown) && !is_name {
            return None;
        }
        let parts = text.split(|c: char| !c.is_alphanumeric() && !"-_".contains(c));
        let parts = Vec::from_iter(parts.filter(|it| !it.is_empty()));
        let words = Word::all(text);
        let is_ours = |it: &Word<'_>| has(&self.network, &it.lower) || it.lower == *account;
        if self.has_accounts && !is_cell && words.iter().any(is_ours) {
            return None;
        }
        for (at, part) in parts.iter().enumerate() {
            let is_near = |list| {
                let around = parts.iter().take(at + 2).skip(at.saturating_sub(2));
                topic == Topic::Prose
                    && around
                        .into_iter()
                        .any(|it| it != part && has(list, &it.to_lowercase()))
            };
            let is_other = match is_address(part) {
                true => {
                    (topic == Topic::Account || is_near(ACCOUNT))
                        && !is_same(&chain.account, part)
                        && self.payer.asset(part).is_none()
                        && !(is_cell && may_be_payees && self.payees.contains(&part.to_lowercase()))
                }
                // The beginning of a shortened address.
                false if part.starts_with("0x") => {
                    is_near(ACCOUNT)
                        && !chain
                            .account
                            .to_lowercase()
                            .starts_with(&part.to_lowercase())
                }
                false => {
                    others.iter().any(|it| it.eq_ignore_ascii_case(part))
                        && (topic == Topic::Account
                            || !has(&self.network, &part.to_lowercase())
                            || is_near(ACCOUNT))
                        && (parts.len() == 1 && (is_cell || topic == Topic::Prose)
                            || is_near(ACCOUNT))
                }
            };
            if is_other {
                return Some((Kind::Account, part));
            }
        }
        let is_other = |word: &&Word<'_>| {
            let Word {
                lower,
                before,
                after,
                ..
            } = word;
            let number = lower
                .strip_prefix("0x")
                .map_or(lower.parse(), |it| u64::from_str_radix(it, 16));
            if let Ok(id) = number {
                let is_id = topic == Topic::Network && word.follows("eip155")
                    || has("chain chainid id", before) && mentions(text, NETWORK);
                return is_id && !chain.chain_id.is_empty() && id.to_string() != chain.chain_id;
            }
            let is_unit = self.units.contains_key(lower)
                && (lower != "bitcoin" || !is_cell && topic != Topic::Prose);
            let is_meant = match topic {
                Topic::Network => true,
                _ if is_unit || topic == Topic::Token && words.len() == 1 => {
                    has(NETWORK, before) || has(NETWORK, after)
                }
                _ if has("local test", lower) => has(NETWORK, after),
                _ if is_cell => is_name || after == "address",
                _ if has(
                    "foundation dao labs units salary salaries pay amount",
                    after,
                ) =>
                {
                    false
                }
                _ => {
                    is_plain(after) && (is_plain(before) || !has(EVERYDAY, lower))
                        || !has(EVERYDAY, lower) && has(ACCOUNT, after)
                        || word.follows("on via auf arbitrum")
                        || has(NETWORK, before)
                        || has(NETWORK, after)
                        || has(
                            "mainnet sepolia testnet address wallet payments payouts",
                            after,
                        )
                }
            };
            // By themselves, these two are Ethereum's own networks.
            let is_ethereum =
                words.len() == 1 && has("mainnet sepolia", lower) && names::is_numbered(chain);
            is_meant
                && self.networks.contains(&**lower)
                && (!is_ours(word) || is_ethereum && !has(&self.network, "ethereum"))
        };
        if topic == Topic::Network && !chain.chain_id.is_empty() && self.has_unknown_word(text) {
            return Some((Kind::Network, text));
        }
        let word = words.iter().find(is_other)?;
        Some((Kind::Network, if is_cell { text } else { word.written }))
    }

    fn note(
        &self,
        label: &Label,
        kind: Kind,
        name: &str,
        symbol: &str,
        rows: BTreeSet<usize>,
    ) -> Note {
        let Payer {
            chain,
            account,
            others,
            ..
        } = self.payer;
        let (place, noun) = (&label.place, if rows.len() == 1 { "row" } else { "rows" });
        let paid = format!("but {noun} {} would be paid", listed(rows, 5));
        let advice = match others.is_empty() {
            true => "Take the rows out of the file if they must be paid elsewhere".into(),
            false => {
                compose!(
                    "Give each account its own file, or list all accounts in your context and name \
                      each row's account in a column account (or ",
                    Message::heading("account"),
                    ")"
                )
            }
        };
        let address = name;
        let found = match (kind, quoted(name)) {
            (Kind::Network, name) => compose!(
                format!(
                    "the network {name}, {paid} on the chain {}. ",
                    chain.chain_id
                ),
                advice
            ),
            (Kind::Account, name) => compose!(
                format!("the account {name}, {paid} from "),
                format!("{account} {}", chain.account).trim(),
                ". ",
                if is_address(address) {
                    PAYEE_INSTEAD
                } else {
                    ""
                },
                advice
            ),
            (_, unit) => compose!(
                if name == "¤" {
                    "a currency".to_owned()
                } else {
                    format!("the unit {unit}")
                },
                format!(", {paid} in {symbol}. "),
                "Quorate converts no amounts, so convert them yourself or correct the asset"
            ),
        };
        Note::of_file(compose!(
            format!("{place} names "),
            found,
            ". If the payments are right as they are, correct or remove that name"
        ))
    }
}
