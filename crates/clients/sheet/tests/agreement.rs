//! Tests that whatever names a unit, an account or a network agrees with the payment.

use quorate_invoice::Finding;
use quorate_protocol::wire::{Asset, ChainKind, ChainTarget, ItemReview, Payment};
use quorate_sheet::{Note, Options, Payer, Sheet};
use rust_xlsxwriter::Format;

use crate::workbooks::edited;
use crate::{error, order, told, told_with};

const USDC: &str = "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48";
const OWN: &str = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
const OTHER: &str = "0x3C44CdDdB6a900fa2b585dd299e03d12FA4293BC";

/// Reads a file as a review does, with a node on this chain that accepts every row.
pub(crate) fn reviewed(bytes: &[u8], options: &Options, chain: &str) -> Result<Sheet, Vec<Note>> {
    let (kind, chain_id) = match chain {
        "bitcoin" | "regtest" => (ChainKind::Bitcoin, chain),
        "noble-1" | "cosmoshub-4" => (ChainKind::Cosmos, chain),
        "devnet" => (
            ChainKind::Solana,
            "EtWTRABZaYq6iMfeYKouRu166VU2xqa1wcaWoxPkrZBG",
        ),
        _ => (ChainKind::Ethereum, chain),
    };
    let assets = [
        (
            if kind == ChainKind::Bitcoin {
                "BTC"
            } else {
                "ETH"
            },
            "",
            18,
        ),
        ("USDC", USDC, 6),
        ("SAFE", "0x5afe", 18),
        ("TIA", "utia", 6),
    ];
    let payer = Payer {
        chain: ChainTarget {
            kind: kind.into(),
            chain_id: chain_id.into(),
            account: OWN.into(),
            ..ChainTarget::default()
        },
        assets: assets
            .map(|(symbol, token, decimals)| Asset {
                symbol: symbol.into(),
                token: token.into(),
                decimals,
                ..Asset::default()
            })
            .into(),
        account: "ops".into(),
        others: vec!["cold-reserve".into()],
    };
    let mut sheet = quorate_sheet::read(bytes, options)?;
    sheet.round(&payer);
    let mut reviews = Vec::from_iter(sheet.rows.iter().map(order).map(|it| ItemReview {
        payment: Some(Payment {
            asset: it.asset.replace(USDC, "USDC"),
            payee: it.payee,
            ..Payment::default()
        }),
        ..ItemReview::default()
    }));
    sheet.compare(&payer, &mut reviews);
    Ok(sheet)
}

/// The chain, the assets of the rows, a place, the texts that agree there, and those that do not.
/// A place is `heading`, `title`, `note`, `total`, or else the headings of further columns, whose
/// texts have a `+` between rows.
const CASES: &str = "
1 | ETH | heading | Amount (ETH); Net amount; Amount ($ETH); ETH or USDC; Base amount; Betrag | Amount (USD); USD; Amount $; in gwei; Betrag EUR; amountUSD; usdAmount; amount_wei; amountInWei; ETH (wei); Amount in thousands; USD paid in ETH; Amount (SAFE); ETH on Base; 金额(美元)
1 | USDC | heading | Amount (USD); US$; Dollars | CAD $; C$; USD '000; $k; USD cents; USDT ($); Amount (base units); €
1 | %usdc | heading | Amount (USD); USDC | ETH; EUR
1 | USDC.e | heading | USD; USDC; Amount (USDC.e) | ETH
1 | ETH USDC | heading | ETH/USDC | USD; ETH; USD as ETH or USDC
137 | ETH | heading | POL; MATIC | BNB
bitcoin | BTC | heading | XBT; ₿; Bitcoin | Amount (sats); mBTC; µBTC; bits; BTC (sat)
bitcoin | sats | heading | Satoshis; BTC amount (sat) | BTC; msat
bitcoin | BTC sat | heading | BTC or sat | BTC
cosmoshub-4 | ATOM | heading | ATOM | uatom; micro ATOM
cosmoshub-4 | TIA | heading | TIA | Amount (utia); utia
devnet | SOL | heading | SOL | Lamports
1 | ETH | title | Sat 3 March; By Wei and Sol; Gnosis Safe payments; Base salaries; 1 ETH = 3000 USD; ETH price in USD:,3000; ETH/USD,3000; Budget: $50 000; Ethereum mainnet; Safe: %own; Account: ops; Test payments; Local suppliers; Chain id: 1; Rate,,USD | All amounts in USD; Payroll (EUR); Currency:,USD; ,,USD; no.,name,wei,kind; in thousands; In USD at today's rate; Consulting fees in USD; Payouts on Base; Arbitrum grants; Network:,Sepolia; Chain id: 10; Safe: %other; From cold-reserve
1 | USDC | title | March (USD); Gas is paid in ETH; Solana Foundation grants | USD thousands; ETH payouts
1 | ETH | title | USD values are for information only; Safe: 0x7099…79C8; Knowledge base; Solana hackathon prizes | Fees (EUR); Fees USD 2026; USD amounts at the March rate; Budget in USD; Day rates in EUR; Amounts: USD (net of fees); Balance due in USD; Polygon March; March 2026 Polygon; Base 2026; Arbitrum Safe; Safe: 0x5aAe…eAed
1 | USDC | title | Payroll (base + bonus); ETH Denver travel; Bitcoin conference; Euro Trading GmbH; CAD design; PHP developers; Converted from EUR at 1.08; EUR/USD,1.08; Ron | Euro payments; CAD invoices; RON
1 | ETH | heading | AMOUNT | mETH; usdamount
1 | ETH | value date,currency | 46082,ETH; 46082,n/a | 46082,USD; 46082,GHS
1 | ETH | Approver,Pair,comment | Wei,ETH/USD,x | x,x,amount is in USD
bitcoin | sat | title | BTC payroll; Bitcoin payroll | Amounts in BTC; Bitcoin testnet
1 | ETH | note | Prepared by Dai; Ask Ann for anything over $500 | All figures in dollars; Pay these on Optimism
1 | ETH | total | Total; Total ETH | Total (USD); Total €; Total wei
1 | ETH USDC | total | Total | Total USD
1 | ETH | currency | ETH; ether; - | USD; $; gwei; USDC; Cedi; tec
1 | ETH | coin | ETH | Pepe
1 | ETH | unit | ETH; hours |
1 | ETH | Invoice Currency,Invoice Total | USD,3000; ETH,1 | USD,1; USD,1.00; GHS,1
1 | ETH | fee,fee currency | 1,USD |
1 | ETH | address | %own; Main Street 1 | %other
1 | ETH | Recipient address | n/a | %other
1 | %usdc | token | USD; USD Coin; %usdc | ETH; USDT; %other; USDC (Base); TEC
cosmoshub-4 | TIA | token | utia; TIA | uatom
cosmoshub-4 | TIA | unit | TIA | utia
1 | ETH | USD value | 3000; $3000; 3000 USD | 1
1 | ETH | memo | 40 USD; USD; on Base |
1 | ETH | invoice amount,invoice currency | 3000,USD |
1 | ETH | invoice no,invoice currency | 7,ETH | 7,USD
1 | ETH | network fee | 10 |
1 | ETH | department | Base; Sol; cold-reserve |
1 | ETH | account | 6100; Travel; Base salary; USD; ops; %own | cold-reserve; base; %other; base:%own
1 | ETH | From address | eth:%own; Ann | %other
1 | ETH | network | Ethereum; mainnet; ETH; ERC20; Ethereum (ERC-20); 1; eip155:1 | Base; Arbitrum One; Sepolia; testnet; Bitcoin; 8453; cold-reserve; Monad; HyperEVM; World Chain; Ink; Arc; Monad mainnet
8453 | ETH | chainId | 8453; 0x2105; Base mainnet | 1; mainnet; Ethereum; Base Sepolia
31337 | ETH | chain | anvil; Ethereum; 31337 | Ethereum mainnet; Base
regtest | sat | network | Bitcoin; BTC; regtest | mainnet; signet; Lightning
noble-1 | USDC | chain_id | noble-1; Noble | cosmoshub-4; Osmosis; Cosmos Hub
devnet | SOL | cluster | Solana; devnet | mainnet-beta; Solana testnet
1 | ETH ETH ETH | other | Base+Base+Bonus; M+M+M; Wei+Ann+Ben; about 40 USD++; Ethereum++ | Base+Base+Base; Ethereum+Arbitrum+x; x+y+USD; ops+ops+cold-reserve; %usdc++";

#[test]
fn another_name_is_a_doubt_and_an_ordinary_word_is_not() {
    let cases = CASES
        .replace("%usdc", USDC)
        .replace("%own", OWN)
        .replace("%other", OTHER);
    let mut wrong = Vec::new();
    for case in cases.lines().skip(1) {
        let [chain, assets, place, good, bad] = Vec::from_iter(case.split('|').map(str::trim))[..]
        else {
            panic!("{case}")
        };
        let texts = good
            .split("; ")
            .map(|it| (it, false))
            .chain(bad.split_terminator("; ").map(|it| (it, true)));
        for (text, is_doubt) in texts {
            let heading = if place == "heading" { text } else { "amount" };
            let mut lines = vec![format!("id,payee,{heading},asset")];
            lines.extend(
                assets
                    .split(' ')
                    .enumerate()
                    .map(|(at, it)| format!("{at},Base,1,{it}")),
            );
            match place {
                "heading" => {}
                "title" => lines.insert(0, text.into()),
                "note" => lines.push(text.into()),
                "total" => lines.push(format!("{text},,{}", lines.len() - 1)),
                _ => lines
                    .iter_mut()
                    .zip([place].into_iter().chain(text.split('+')))
                    .for_each(|(line, it)| *line += &format!(",{it}")),
            }
            let options = Options {
                headings: vec![("amount", heading.into())],
                ..Options::default()
            };
            let found =
                reviewed(lines.join("\n").as_bytes(), &options, chain).map(|it| it.warnings);
            if found
                .as_ref()
                .map(|it| it.iter().any(|it| it.0 == Finding::FileDisagrees))
                != Ok(is_doubt)
            {
                wrong.push(format!("{chain} {lines:?}: {found:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_name_speaks_only_of_its_own_rows_and_columns() {
    for file in [
        "id,payee,amount,asset\nIn ETH\na,b,1,ETH\nSubtotal,,1 ETH\nIn dollars\nc,d,2,USDC\nSubtotal,,$2",
        "id,payee,amount,asset\na,b,1,ETH\nc,d,2,USDC\nTotal,,1,ETH\nTotal,,$2,USDC",
        ",,ETH,,USD\nid,payee,amount,asset,market value\na,b,1,ETH,3000\nTotal,,1,,$3000",
    ] {
        assert!(
            told(file).starts_with("a=1") && !told(file).contains("DISAGREES"),
            "{}",
            told(file)
        );
    }
    assert_eq!(
        told("In USD\nid,payee,amount,asset\na,b,1,ETH\nc,d,2,USDC\ne,f,3,ETH"),
        "a=1 c=2 e=3 FILE_DISAGREES: row 1 names the unit \"USD\", but rows 3, 5 would be paid in ETH. \
         Quorate converts no amounts, so convert them yourself or correct the asset. If the payments \
         are right as they are, correct or remove that name"
    );
}

#[test]
fn a_workbook_has_further_places_for_a_name() {
    for (asset, is_doubt) in [("ETH", true), ("USDC", false)] {
        let format = |index| Format::new().set_num_format_index(index);
        for place in 0..5 {
            let said = told(edited(|it| {
                it.write(1, 3, asset)?;
                match place {
                    0 => it.set_name("March USD"),
                    1 => it.write(2, 6, "All amounts in USD"),
                    2 => it.write(1, 4, "$"),
                    3 => it.write_with_format(
                        0,
                        2,
                        "amount",
                        &Format::new().set_num_format("@\" $\""),
                    ),
                    _ => it
                        .write(3, 0, "Total")?
                        .write_with_format(3, 2, 3, &format(7)),
                }
            }));
            assert_eq!(said.contains("FILE_DISAGREES"), is_doubt, "{place}: {said}");
        }
    }
}

#[test]
fn excess_decimals_are_rounded_down_only_on_request_and_never_to_zero() {
    let file = format!(
        "id,payee,amount,asset\na,b,493.9460409,{USDC}\nb,b,0.0000009,USDC\nc,b,600.500,sat\nd,b,0.1234567,ETH"
    );
    assert_eq!(told(&file), "a=493.9460409 b=0.0000009 c=600.5 d=0.1234567");
    assert_eq!(
        told_with(
            &file,
            &Options {
                round_down: true,
                ..Options::default()
            }
        ),
        "a=493.94604 b=0.0000009 c=600.5 d=0.1234567 ROUNDED_DOWN: row 2, column C (amount): \
         493.9460409 is rounded down to 493.94604 USDC"
    );
}

#[test]
fn nobody_is_told_to_make_a_credit_note_positive() {
    for amount in ["(30.00)", "-30", "($30.00)", "$ (30)", "30.00-", "−30"] {
        let said = error(format!("id,payee,amount,asset\na,b,{amount},USDC"));
        assert!(
            said.contains("If it is a credit note, subtract it"),
            "{said}"
        );
    }
}

#[test]
fn a_third_cell_that_may_be_the_amount_or_the_token_needs_a_header() {
    let options = Options {
        asset: Some("ETH".into()),
        id_prefix: Some("m".into()),
        ..Options::default()
    };
    for rest in [",17,0.5", ";3;40", &format!(",40,{OTHER}")] {
        let said = told_with(format!("{OWN}{rest}"), &options);
        assert!(said.contains("Add a header"), "{said}");
    }
}
