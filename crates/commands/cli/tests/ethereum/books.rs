//! Checks that the export and the statement list every movement of a Safe that calls contracts.

use quorate_ethereum_rules::{ChainAddress, Word, abi};
use quorate_testkit::servers::provider::{Provider, Pruning, Reply};
use quorate_testkit::servers::{Anvil, AnvilOptions};
use serde_json::{Value, json};

use crate::common::club::Club;
use crate::common::statement::{ALL, Statement};
use crate::common::test_chain::{ETHER, Ethereum};
use crate::common::trustee::Trustee;
use crate::common::ui::Ui;
use crate::common::{has, until};

/// A token with `balanceOf`, `transfer`, `transferFrom`, and wrapped ether's `deposit` and `withdraw`.
/// It checks neither balances nor allowances. `transfer` deducts the fee in its storage slot 0.
/// Its `true` has all bits set, so that the same answer to `decimals` is not a valid number of them.
pub(crate) const TOKEN: &str = concat!(
    "5f3560e01c806370a0823114610044578063a9059cbb1461004f57806323b872dd14610069578063d0e30db0",
    "146100ab57632e1a7d4d146100dc575b5f195f5260205ff35b600435545f5260205ff35b61003b60fe335f54",
    "610076600435335f5460243503610076565b61003b6024356004356044355b8082540382558083540183555f",
    "527fddf252ad1be2c89b69c2b068fc378daa952ba7f163c4a11628f55a4df523b3ef60205fa3565b34335401",
    "3355345f52337fe1fffcc4923d04b559f4d29a8bfc6cda04eb5b0d3c460751c2402c5c5cc9109c60205fa200",
    "5b60043533540333555f5f5f5f600435335af16004355f52337f7fcf532c15f0a6db0bd6d0e038bea71d30d8",
    "08c7d98cb3bf7268a95bf5081b6560205fa200",
);

/// Answers `pull(token, to, amount)` with a `transferFrom` out of its caller, and accepts other calls.
const PULLER: &str =
    "3660641461000957005b6323b872dd5f5233602052604060246040375f5f6064601c5f6004355af100";

/// Logs a `transferFrom` as an ERC-721 contract does.
const NFT: &str =
    "6044356024356004357fddf252ad1be2c89b69c2b068fc378daa952ba7f163c4a11628f55a4df523b3ef5f5fa400";

const USDC: &str = "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48";
const GLOBEX: &str = "0x3C44CdDdB6a900fa2b585dd299e03d12FA4293BC";

/// The id, the payee's name, the asset and the amount of each row that has an amount, sorted.
pub(super) fn rows(csv: &str) -> Vec<String> {
    let all = csv.lines().skip(1).map(|it| Vec::from_iter(it.split(',')));
    let paid = all.filter(|it| !it[5].is_empty());
    let mut all = Vec::from_iter(paid.map(|it| [0, 2, 3, 5].map(|at| it[at]).join(" ")));
    all.sort();
    all
}

/// The cells of a workbook's column that are stored as numbers.
fn numbers(who: &Trustee, file: &str, column: char) -> Vec<f64> {
    let file = std::fs::File::open(who.home.path().join(file)).expect("a file");
    let mut book = zip::ZipArchive::new(file).expect("a workbook");
    let xml = std::io::read_to_string(book.by_name("xl/worksheets/sheet1.xml").expect("a sheet"))
        .expect("text");
    let cells = xml
        .split("<c r=\"")
        .filter(|it| it.starts_with(column) && !it.contains(" t="));
    cells
        .filter_map(|it| it.split_once("<v>")?.1.split('<').next()?.parse().ok())
        .collect()
}

#[test]
#[ignore = "needs anvil"]
fn the_export_and_the_statement_list_the_same_movements() {
    let chain = Anvil::start(&AnvilOptions {
        slots_in_an_epoch: 1,
        ..AnvilOptions::default()
    });
    let provider = Provider::before(chain.port());
    let mut club = Club::found(
        Ethereum::Anvil(&chain, format!("http://127.0.0.1:{}", provider.port)),
        &["alice"],
        "-t 1 --yes --protocol latest",
    );
    let (alice, account) = (&club.trustees[0], club.account());
    let [own, usdc, globex] =
        [&account, USDC, GLOBEX].map(|it| it.parse::<ChainAddress>().expect("an address"));
    let [weth, fake, asia, thief, puller, nft] =
        [0x70, 0x71, 0x72, 0x66, 0x77, 0x78].map(|it| ChainAddress([it; 20]));
    for (at, code) in [
        (usdc, TOKEN),
        (weth, TOKEN),
        (fake, TOKEN),
        (puller, PULLER),
        (nft, NFT),
    ] {
        chain.set_code(at, &hex::decode(code).expect("code"));
    }
    let whole = |it: u64| abi::number(it * 1_000_000);
    chain.set_storage(usdc, &[0; 32], &whole(1));
    let call = |name, args: &[Word]| {
        abi::call(
            name,
            &Vec::from_iter(args.iter().copied().map(abi::Arg::Word)),
        )
    };
    let take = |from, to, amount| {
        call(
            "transferFrom(address,address,uint256)",
            &[abi::address(&from), abi::address(&to), whole(amount)],
        )
    };
    // A deposit and a theft, and then two transfers that only plant the thief's address.
    for (token, data) in [
        (usdc, take(asia, own, 2_000)),
        (usdc, take(own, thief, 50)),
        (usdc, take(own, thief, 0)),
        (fake, take(own, thief, 9)),
    ] {
        chain
            .send(&Anvil::wallet(0), token, 0, &data)
            .expect("a transfer");
        chain.mine(1);
    }
    alice.write(
        "own/data/address-book.toml",
        &format!(
            "payees = {{ globex = '{globex}', globex-asia = '{asia}' }}\n\
             tokens.USDC = {{ address = '{usdc}', decimals = 6 }}\n\
             tokens.WETH = {{ address = '{weth}', decimals = 18 }}\n"
        ),
    );
    let others = [
        (weth, 2 * ETHER + 1, call("deposit()", &[])),
        (weth, 0, call("withdraw(uint256)", &[abi::number(ETHER / 2)])),
        (usdc, 0, take(own, asia, 90)),
        (usdc, 0, take(own, own, 5)),
        (nft, 0, take(own, asia, 8)),
        (fake, 0, take(own, asia, 7)),
    ].map(|(to, wei, data)| json!({ "to": to.to_string(), "value": wei.to_string(), "data": format!("0x{}", hex::encode(data)) }));
    let others =
        json!({ "version": "1.0", "chainId": "31337", "meta": {}, "transactions": others });
    for (id, file) in [
        ("ether", include_str!("books/call-with-ether.json")),
        ("pull", include_str!("books/allow-and-pull.json")),
        ("wrap", &others.to_string()),
    ] {
        alice.write("batch.json", file);
        club.order(id, &format!("{id} --batch batch.json"));
    }
    club.order("fee", "fee --pay globex --amount 100USDC");
    // No query may fetch the transfers of other accounts.
    let (keep, broad) = std::sync::mpsc::channel();
    provider.script(move |it| {
        let topics = &it.params[0]["topics"];
        if topics.to_string().contains("0xddf252ad") && topics.get(1).is_none() {
            _ = keep.send(topics.clone());
        }
        None
    });
    until("four payments", || {
        chain.mine(1);
        (alice.run("export")["payments"].as_array()?.len() == 4).then_some(())
    });

    let export = |flags: &str| rows(&alice.try_run(&format!("export {flags}")).expect(0).stdout);
    let all = [
        "ether  ETH 3",
        "fee  USDC 1",
        "fee globex USDC 99",
        "pull globex USDC 700",
        "wrap  ETH 2.000000000000000001",
        "wrap  USDC 5",
        "wrap  WETH 0.50",
        "wrap globex-asia 0x7171717171717171717171717171717171717171 7000000",
        "wrap globex-asia USDC 90",
    ];
    assert_eq!(export("--format csv"), all);
    assert_eq!(broad.try_recv().ok(), None);
    let ui = crate::common::ui::Ui::start(&alice.home);
    let paid = crate::common::search::agrees_with_the_lists(&ui);
    assert!(paid["caveats"].to_string().contains("contract calls"));
    assert_eq!(export("--asset ETH"), [all[0], all[4]]);
    assert_eq!(export("--asset weth"), [all[6]]);
    assert_eq!(export("--payee Globex"), [all[2], all[3]]);
    assert_eq!(export("--payee glob"), [all[2], all[3], all[7], all[8]]);

    let statement = Statement::of(&alice.home, ALL);
    let lines = |statement: &Statement, kind| {
        let row = |it: &Value| {
            assert_ne!(it["time_ms"], 0, "{it}");
            let cells = ["tx_id", "counterparty_name", "asset", "amount"];
            cells
                .map(|name| it[name].as_str().expect("text").trim_start_matches('-'))
                .join(" ")
        };
        let mut all = Vec::from_iter(statement.lines(kind).into_iter().map(row));
        all.sort();
        all
    };
    assert_eq!(lines(&statement, "payment"), all);
    assert_eq!(lines(&statement, "outflow"), ["  USDC 50"]);
    assert_eq!(
        lines(&statement, "deposit"),
        [
            "  ETH 0.50",
            "  WETH 2.000000000000000001",
            " globex-asia USDC 2000",
            "wrap  USDC 5"
        ]
    );
    statement.assert_totals(1, 0, [0, 2_005, 895, 0, -50, 1_060]);
    let assets = &statement.0["summary"]["assets"];
    assert_eq!([1, 2].map(|at| &assets[at]["reconciled"]), [false, true]);
    // The account got its first ether without a transaction.
    assert!(
        statement
            .lines("unexplained")
            .iter()
            .all(|it| it["amount"] == "100")
    );

    let said = alice
        .try_run(&format!("export --statement {ALL} -o all.xlsx"))
        .expect(0);
    has(
        &said.stdout,
        &["WITHOUT APPROVAL", "outflows of 50", "for_sums"],
    );
    has(&said.stderr, &["warning: -50 USDC"]);
    alice.run("export --asset ETH -o ether.xlsx");
    assert_eq!(numbers(alice, "ether.xlsx", 'N'), [2.0, 3.0]);
    let seconds = (numbers(alice, "ether.xlsx", 'O')[0] - 25_569.0) * 86_400.0;
    assert_eq!(
        alice.run("export --asset ETH")["payments"][0]["block_time_ms"],
        seconds.round() as u64 * 1_000
    );
    let ui = Ui::start(&alice.home);
    has(
        &ui.page("/statement?from=2020-01-01"),
        &["id=\"outflows\"", "-50.00 USDC"],
    );
    has(&ui.page("/v1/statement"), &["\noutflow,", "NOT APPROVED"]);
    assert_eq!(rows(&ui.page("/v1/export")), all);
    has(&ui.page("/v1/export?asset=USCD"), &["UNKNOWN_ASSET"]);

    // If a stranger's contract has delivered the approvals, only what was signed counts as approved.
    provider.rewrite(move |it, result| {
        if it.method == "eth_getTransactionByBlockNumberAndIndex" {
            result["to"] = thief.to_lower().into();
        }
    });
    alice.restart_without_details(&mut club.nodes[0]);
    alice.until_ready();
    has(
        &lines(&Statement::of(&alice.home, ALL), "outflow").concat(),
        &["globex USDC 700"],
    );

    let said = alice.try_run("export --asset USDC").expect(0);
    has(&said.stderr, &["warning: pull: ", "NOT COUNTED: 700 USDC"]);
    assert!(!rows(&said.stdout).concat().contains("700"));
    has(&ui.page("/v1/export"), &["NOT COUNTED: 700 USDC"]);
    let said = alice.try_run(&format!("export --statement {ALL}"));
    has(
        &said.stderr,
        &[
            "belongs to the payment pull",
            "USDC: differs",
            "WETH: incomplete",
        ],
    );

    // The node has not read the logs of a token that enters the address book after they are pruned.
    let book = "own/data/address-book.toml";
    let late = ChainAddress([0x79; 20]);
    let late = format!("tokens.LATE = {{ address = '{late}', decimals = 0 }}");
    alice.write(book, &(alice.read(book) + &late));
    alice.until("addresses", "LATE");
    provider.prune(Pruning {
        first_block: chain.height("finalized"),
        is_silent: true,
    });
    let said = alice.try_run("export --asset LATE").expect(0);
    has(
        &said.stderr,
        &["missing for 3 payments", "address book later"],
    );
    assert_eq!(rows(&said.stdout), [""; 0]);
    let said = alice.try_run("export --asset USDC").expect(0);
    has(&said.stdout, &["NOT COUNTED: 700 USDC"]);

    provider.script(|_| Some(Reply::Status(503)));
    assert_eq!(
        rows(&ui.page("/v1/export?chain_details=false")),
        [all[0], "fee globex USDC 100", all[4], all[5], all[8]]
    );
}
