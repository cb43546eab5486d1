//! Turns a line of the table into a payment, in the form that each entrance takes.

use quorate_ethereum_rules::{Amount, Call, abi};
use quorate_invoice::amount;
use quorate_wire::v1::choice::Kind;
use quorate_wire::v1::request_item::What;
use quorate_wire::v1::{AttachedValue, CallsOrder, Choice, PaymentOrder, RequestItem};
use rust_xlsxwriter::{Format, Workbook};
use serde_json::{Value, json};

use super::stage::Stage;

pub(super) const GAS: u64 = 400_000;

/// One payment. In its steps, `#` stands for a number that no other sample has, and `@` for its id.
///
/// | step | meaning |
/// |---|---|
/// | `pay PAYEE AMOUNT ASSET`, `call TO FUNCTION ARGUMENTS` | This is what it does. |
/// | `id`, `memo`, `wei`, `trailing`, `again`, `claim` | It has this id, memo, ether, further data, payment marker or claimed function. |
/// | `csv`, `xlsx` | It comes from a file with these rows. |
/// | `builder` | It comes from a Transaction Builder file with these fields. |
/// | `twice` | Its batch has it twice. |
/// | `twin`, `voted`, `failed` | The same payment has a request, has a vote or has failed under this id. |
/// | `copy` | Its whole value has a request under this id. |
/// | `held` | These entrances hold it, although the others of their origin do not. |
/// | `undelayed` | It does not wait for money, because it is not a plain payment. |
/// | `rival request`, `rival vote` | Another trustee has used its id for another value. |
/// | `declined`, `cancelled` | Other trustees have done this to its request. |
/// | `not` | These entrances cannot carry it, for example because no honest node would request it. |
#[derive(Clone)]
pub(super) struct Sample<'a> {
    stage: &'a Stage,
    steps: String,
    pub(super) id: String,
    pub(super) is_batch: bool,
}

impl<'a> Sample<'a> {
    pub(super) fn new(stage: &'a Stage, steps: &str, is_batch: bool) -> Self {
        let number = stage.samples.replace(stage.samples.get() + 1);
        let (steps, id) = (
            steps.replace('#', &number.to_string()),
            format!("case-{number}"),
        );
        let it = Self {
            stage,
            steps,
            id,
            is_batch,
        };
        Self {
            id: it.get("id").unwrap_or(&it.id).into(),
            ..it
        }
    }

    /// The same payment alone, under another id.
    pub(super) fn under(&self, id: &str) -> Self {
        let what = self.steps.split(';').next().expect("a step");
        Self::new(self.stage, &format!("{what}; id {id}"), false)
    }

    /// The arguments of a step.
    pub(super) fn get(&self, step: &str) -> Option<&str> {
        self.steps
            .split("; ")
            .find_map(|it| Some(it.strip_prefix(step)?.trim()))
    }

    pub(super) fn has(&self, step: &str) -> bool {
        self.get(step).is_some()
    }

    pub(super) fn order(&self) -> Option<PaymentOrder> {
        let words = Vec::from_iter(self.get("pay")?.split(' '));
        Some(PaymentOrder {
            payee: self.stage.names[words[0]].clone(),
            amount: words[1].into(),
            asset: words[2].into(),
            chain_memo: String::new(),
        })
    }

    /// Its call on Ethereum.
    pub(super) fn call(&self) -> Call {
        let address = |name: &str| self.stage.names[name].parse().expect(name);
        let mut wei = self.get("wei").map_or(0, |it| it.parse().expect(it));
        let units = |text, decimals| amount::read(text, "", decimals).expect("an amount");
        let line = match Vec::from_iter(self.get("pay").unwrap_or("").split(' '))[..] {
            [payee, amount, "ETH"] => {
                wei = units(amount, 18);
                payee.to_owned()
            }
            [payee, amount, token] => format!("{token} transfer {payee} {}", units(amount, 6)),
            _ => self.get("call").expect("a call").to_owned(),
        };
        let (words, mut data) = (Vec::from_iter(line.split(' ')), Vec::new());
        if let [_, function, arguments @ ..] = &words[..] {
            let encode = |it: &&str| match it.parse::<u128>() {
                Ok(number) => ("uint256", abi::Arg::Word(abi::number(number))),
                Err(_) => ("address", abi::Arg::Word(abi::address(&address(it)))),
            };
            let (types, arguments): (Vec<_>, Vec<_>) = arguments.iter().map(encode).unzip();
            data = abi::call(&format!("{function}({})", types.join(",")), &arguments);
        }
        data.extend(hex::decode(self.get("trailing").unwrap_or("")).expect("bytes"));
        let again = self.get("again").map(|it| it.parse().expect(it));
        Call {
            to: address(words[0]),
            amount: Amount(wei),
            data,
            again,
        }
    }

    /// Its value alone, according to an address book without mistakes.
    pub(super) fn value(&self) -> Vec<u8> {
        if self.stage.is_ethereum() {
            return self.call().to_value();
        }
        let payment = self
            .stage
            .review(2, vec![self.item()])
            .reviews
            .remove(0)
            .payment;
        match payment.and_then(|it| it.value?.kind) {
            Some(Kind::Data(value)) => value,
            _ => panic!("{} has no value", self.steps),
        }
    }

    /// The flags for `quorate vote`.
    pub(super) fn vote_flags(&self) -> String {
        let again = self.get("again").map(|it| format!("--again {it}"));
        match self
            .order()
            .filter(|_| again.is_none())
            .map(|it| (self.stage.names.get(&*it.asset), it))
        {
            Some((None, it)) => format!("--pay {} --amount {}{}", it.payee, it.amount, it.asset),
            Some((Some(token), it)) if !self.stage.is_ethereum() => {
                let units = amount::read(&it.amount, "", 6).expect("an amount");
                format!("--pay {} --amount {units}+{token}", it.payee)
            }
            _ => {
                let Call {
                    to, amount, data, ..
                } = self.call();
                let rest = again.unwrap_or_else(|| format!("--call-data {}", hex::encode(data)));
                format!("--call {to} --amount {}wei {rest}", amount.0)
            }
        }
    }

    /// Its Transaction Builder file or its spreadsheet, if it has one.
    pub(super) fn file(&self) -> Option<Vec<u8>> {
        if self.is_batch {
            // The first call is harmless, so that a check of only that call finds nothing.
            let wei = u32::from_be_bytes(
                *blake3::hash(self.steps.as_bytes())
                    .as_bytes()
                    .first_chunk()?,
            );
            let harmless = Self {
                steps: format!("call acme; wei {wei}"),
                ..self.clone()
            };
            let first = if self.has("twice") { self } else { &harmless };
            let mut file = builder_file([first.call(), self.call()]);
            let fields: Value = self.get("builder").unwrap_or("{}").parse().expect("JSON");
            for (name, value) in fields.as_object()? {
                match &**name {
                    "contractMethod" => file["transactions"][1][name] = value.clone(),
                    _ => file[name] = value.clone(),
                }
            }
            return Some(file.to_string().into());
        }
        let rows = self
            .get("csv")
            .or(self.get("xlsx"))?
            .replace('@', &self.id)
            .replace('/', "\n");
        Some(if self.has("csv") {
            rows.into()
        } else {
            workbook(&rows)
        })
    }

    pub(super) fn item(&self) -> RequestItem {
        let what = match self.order().filter(|_| !self.has("again")) {
            _ if self.is_batch => What::Calls(CallsOrder {
                calls: Vec::new(),
                builder_file: self.file().expect("a file"),
                gas: GAS,
            }),
            Some(order) => What::Order(order),
            None => What::Value(Choice {
                kind: Some(Kind::Data(self.value())),
            }),
        };
        let memo = self.get("memo").unwrap_or("").into();
        let mut item = RequestItem {
            tx_id: self.id.clone(),
            what: Some(what),
            memo,
        };
        if let Some(function) = self.get("claim") {
            let review = self.stage.review(2, vec![item.clone()]).reviews.remove(0);
            let mut it = review.payment.expect("a payment");
            it.attachment.get_or_insert_default().functions = vec![function.into()];
            let (value, attachment) = (it.value, it.attachment);
            item.what = Some(What::Attached(AttachedValue { value, attachment }));
        }
        item
    }
}

pub(super) fn builder_file(calls: impl IntoIterator<Item = Call>) -> Value {
    let entry = |it: Call| {
        let data = format!("0x{}", hex::encode(it.data));
        json!({ "to": it.to.to_string(), "value": it.amount.0.to_string(), "data": data })
    };
    json!({ "chainId": "31337", "transactions": Value::from_iter(calls.into_iter().map(entry)) })
}

/// A workbook that hides its third row, and shows a number in its first column with a prefix.
fn workbook(rows: &str) -> Vec<u8> {
    let (mut book, format) = (
        Workbook::new(),
        Format::new().set_num_format("\"INV-\"000000"),
    );
    let sheet = book.add_worksheet().set_row_hidden(2).expect("a row");
    for (row, line) in (0..).zip(rows.lines()) {
        for (column, cell) in (0..).zip(line.split(',')) {
            match cell.parse::<u32>() {
                Ok(id) if column == 0 => sheet.write_with_format(row, column, id, &format),
                _ => sheet.write(row, column, cell),
            }
            .expect("a cell");
        }
    }
    book.save_to_buffer().expect("a workbook")
}
