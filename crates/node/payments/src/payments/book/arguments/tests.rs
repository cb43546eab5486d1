use std::sync::Arc;

use quorate_chain_ethereum::calls::encode_call;
use quorate_ethereum_rules::abi;
use quorate_node_driver::record::journal::Seen;
use quorate_protocol::wire::{Attachment, CallsOrder, Payment};
use quorate_testkit::{Cluster, Options, tx};
use serde_json::{Value as Json, json};

use super::*;
use crate::payments::item::Item;

const BOOK: &str = r#"
payees.acme = "@1"
tokens.USDC = { address = "@2", decimals = 6 }
tokens.BAL = { address = "@3", decimals = 18 }
[contracts.hub]
address = "@4"
amounts.deposit.assets = "USDC"
amounts.fill.size = "coin"
functions = [
    "deposit(uint256 assets, uint256 shares)",
    "function fill((address coin, uint size)[] calldata orders) external returns (uint filled)",
    "swap(address tokenIn, address tokenOut, uint amountOut, uint amount, uint deadline)",
    "fund(address[] _tokens, uint[] _amounts)",
    "plain(address payable, (string, int8[2], bytes2)[], bool, bytes memory)",
    "half(uint first, uint)",
    "multicall(bytes[] data)",
    "multiSend(bytes transactions)",
    "schedule(address[] targets, bytes[] payloads)",
    "exec(address to, bytes data, uint8 operation, address gasToken)",
    "relay(address one, address other, bytes data)",
]"#;

/// Replaces `@1` to `@5` by addresses.
fn long(text: &str) -> String {
    (1..=5).fold(text.into(), |all, it| {
        all.replace(
            &format!("@{it}"),
            &format!("0x{}", it.to_string().repeat(40)),
        )
    })
}

fn book(text: &str) -> Result<Book, String> {
    Book::read(
        &long(text),
        quorate_chains::payment_format(None),
        &mut Seen::new(),
    )
}

fn data(function: &str, args: &str) -> String {
    hex_of(&encode_call(function, &long(args)).unwrap())
}

/// The description of a file's calls without the file, and with it.
fn review(meta: Json, calls: Json) -> [Payment; 2] {
    let (cluster, book) = (
        Cluster::with(3, 2, Options::default().ethereum()),
        book(BOOK).unwrap(),
    );
    let (rules, file) = (
        cluster.rules(),
        json!({ "meta": meta, "transactions": calls }),
    );
    let order = CallsOrder {
        builder_file: long(&file.to_string()).into(),
        ..CallsOrder::default()
    };
    let encoded = CONTRACTS.encode(rules, &order).unwrap();
    let (calls, functions) = (encoded.calls, encoded.functions);
    let value = rules.settlement().batches().unwrap().value(&calls, 100_000);
    let mut item = Item::new(
        tx("a"),
        value.unwrap(),
        Some(Arc::new(Attachment { calls, functions })),
    );
    item.file = encoded.file.map(Arc::new);
    let plain = book.describe(rules, &item.tx_id, &item.value, item.attachment.as_deref());
    let mut named = plain.clone();
    book.add_own_file(rules, &item, &mut named);
    [plain, named]
}

/// Checks the description of a raw call of the hub.
#[track_caller]
fn shows(function: &str, args: &str, words: &str) {
    let [payment, _] = review(
        Json::Null,
        json!([{ "to": "@4", "data": data(function, args) }]),
    );
    let shown = &payment.calls[0].description;
    assert!(shown.contains(&long(words)), "{shown}");
    assert!(payment.movements.is_empty());
    assert_eq!(payment.warnings[0].reason, "CONTRACT_CALL");
}

#[test]
fn an_amount_has_a_unit_only_if_the_book_or_the_call_names_its_token() {
    shows(
        "deposit(uint,uint)",
        "5e6,7",
        "(assets = 5000000 (5 USDC), shares = 7)",
    );
    shows(
        "fill((address,uint)[])",
        "[(@2,5e6),(@5,7)]",
        "orders = [(coin = USDC (@2), size = 5000000 (5 USDC)), (coin = @5, size = 7)]",
    );
    shows(
        "swap(address,address,uint,uint,uint)",
        "@3,@2,5e6,7,8",
        "amountOut = 5000000 (5 USDC, if it counts that token), amount = 7, deadline = 8)",
    );
    shows(
        "fund(address[],uint[])",
        "[@5,@2],[7,5e6]",
        "[7, 5000000 (5 USDC, if",
    );
    shows("fund(address[],uint[])", "[@2],[7,8]", "[7, 8]");
    for (right, wrong, words) in [
        ("deposit.assets", "deposit.asset", "a uint named \"asset\""),
        ("fill.size", "fill.coin", "a uint named \"coin\""),
        (
            "= \"USDC\"",
            "= \"shares\"",
            "amounts.deposit: \"shares\" is neither",
        ),
    ] {
        let why = book(&BOOK.replace(right, wrong)).unwrap_err();
        assert!(why.contains(words), "{why}");
    }
}

#[test]
fn only_exact_calls_inside_calls_are_decoded_and_only_to_the_stated_depth() {
    let (pay, deposit) = (
        data("transfer(address,uint)", "@1,5e6"),
        data("deposit(uint,uint)", "0,7"),
    );
    shows(
        "schedule(address[],bytes[])",
        &format!("[@5,@2,@2],[{deposit},{pay},{pay}00]"),
        &format!(
            "[{deposit}, call 1.1, {pay}00]) of hub (@4); 1.1, read as a call of USDC (@2): transfer(to = acme (@1), amount = 5000000 (5 USDC))"
        ),
    );
    shows(
        "relay(address,address,bytes)",
        &format!("@2,@3,{pay}"),
        "an undetermined contract: transfer(to = acme (@1), amount = 5000000)",
    );
    shows(
        "exec(address,bytes,uint8,address)",
        &format!("@5,{pay},1,@2"),
        "DELEGATE call, which gives full control of its caller to @5: transfer(",
    );
    shows(
        "exec(address,bytes,uint8,address)",
        "@5,0x12345678,1,@2",
        "DELEGATE call",
    );
    let packed = |operation: u8, wei: u64, data: &str| {
        let words = [wei, data.len() as u64 / 2].map(abi::number);
        format!(
            "0{operation}{}{}{data}",
            "4".repeat(40),
            hex::encode(words.concat())
        )
    };
    let list = format!(
        "0x{}{}",
        packed(1, 0, "ab"),
        packed(0, 10_u64.pow(18), &deposit[2..])
    );
    shows(
        "multiSend(bytes)",
        &list,
        "its caller to hub (@4): the data 0xab; 1.2, read as a call of hub (@4) with 1 ETH: deposit(",
    );
    shows(
        "multiSend(bytes)",
        &format!("{list}02"),
        &format!("{list}02"),
    );
    let wrapped = |levels| {
        (1..levels).fold(format!("[{deposit}]"), |it, _| {
            format!("[{}]", data("multicall(bytes[])", &it))
        })
    };
    shows(
        "multicall(bytes[])",
        &wrapped(4),
        "1.1.1.1.1, read as a call of hub (@4): deposit(",
    );
    for levels in [5, 60] {
        shows(
            "multicall(bytes[])",
            &wrapped(levels),
            "not decoded, because the depth limit is 4 levels",
        );
    }
}

#[test]
fn a_file_adds_only_names_and_no_text_forges_a_line() {
    shows(
        "plain(address,(string,int8[2],bytes2)[],bool,bytes)",
        "@5,[(\"a\u{202e}\\\"\",[-1,2],0x0102)],true,0xff",
        r#"(#1 = @5, #2 = [("a\u{202e}\"", [-1, 2], 0x0102)], #3 = true, #4 = 0xff)"#,
    );
    let input = |of: &str, name: &str| json!({ "type": of, "name": name });
    let fields = [input("address", "target"), input("bytes", "x = 1,\ny")];
    let run = data(
        "run((address,bytes))",
        &format!("(@4,{})", data("deposit(uint,uint)", "0,7")),
    );
    let [plain, mut named] = review(
        json!({ "name": "May\n   2. \"\u{1b}[2K\u{202e}", "description": "é".repeat(5_000) }),
        json!([
            { "to": "@5", "data": run, "contractMethod": { "name": "run", "inputs": [{ "type": "tuple", "name": "job", "components": fields }] } },
            { "to": "@5", "data": run },
            { "to": "@4", "data": data("half(uint,uint)", "1,2"), "contractMethod": { "name": "half", "inputs": [input("uint256", "wrong"), input("uint256", "second")] } },
        ]),
    );
    let about = format!(
        r#"Your file has the name "May 2. \"\u{{1b}}[2K\u{{202e}}" and the description "{}…""#,
        "é".repeat(1_000)
    );
    assert_eq!(std::mem::take(&mut named.own_file), about);
    let texts = [
        "run(job = (target = hub (@4), call 1.1))",
        "run(job = (target = hub (@4), call 2.1))",
        "half(first = 1, second = 2)",
    ];
    for ((call, plain), text) in named.calls.iter_mut().zip(&plain.calls).zip(texts) {
        assert_eq!(call.lines[1], line(0, NameSource::File, long(text)));
        call.lines.clone_from(&plain.lines);
    }
    assert_eq!(named, plain);
    let sources = Vec::from_iter(plain.calls[0].lines.iter().map(CallLine::source));
    assert_eq!(
        sources,
        [
            NameSource::Book,
            NameSource::Requester,
            NameSource::Requester
        ]
    );
    assert_eq!(
        plain.attachment.unwrap().functions,
        ["run((address,bytes))", "half(uint256,uint256)"]
    );
}
