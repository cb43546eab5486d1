//! Reads account statements, and checks what must hold for all of them.

use serde_json::Value;

use super::ui::Ui;
use super::{Home, run, until};

/// A period that begins before every test chain.
pub(crate) const ALL: &str = "--from 2020-01-01";

/// A statement as `quorate export --statement --json` prints it.
pub(crate) struct Statement(pub(crate) Value);

/// An amount with its sign, as if its asset had 18 decimals.
fn number(amount: &Value) -> i128 {
    let text = amount.as_str().expect("an amount");
    let (whole, part) = text.split_once('.').unwrap_or((text, ""));
    format!("{whole}{part:0<18}").parse().expect("a number")
}

impl Statement {
    /// Checks that each asset's lines add up to its closing balance, if both balances are known.
    #[track_caller]
    pub(crate) fn of(home: &Home, period: &str) -> Self {
        let it = Self(run(home, &format!("export --statement {period}")));
        for asset in it.0["summary"]["assets"].as_array().expect("assets") {
            let lines = it.0["lines"].as_array().expect("lines").iter();
            let own = lines.filter(|it| it["asset"] == asset["asset"] && it["kind"] != "closing");
            let sum: i128 = own.map(|it| number(&it["amount"])).sum();
            if asset["unexplained"] != "" {
                assert_eq!(sum, number(&asset["closing"]), "{:#}", it.0);
            }
        }
        it
    }

    /// Waits until the node sees as final the blocks of so many lines of a kind.
    #[track_caller]
    pub(crate) fn until(home: &Home, period: &str, count: usize, kind: &str) -> Self {
        until(&format!("{count} lines of the kind {kind}"), || {
            Some(Self::of(home, period)).filter(|it| it.lines(kind).len() >= count)
        })
    }

    pub(crate) fn lines(&self, kind: &str) -> Vec<&Value> {
        let all = self.0["lines"].as_array().expect("lines").iter();
        all.filter(|it| it["kind"] == kind).collect()
    }

    /// The opening balance, deposits, payments, fees, unexplained amount and closing balance of
    /// an asset with these decimals, in its smallest unit.
    pub(crate) fn totals(&self, at: usize, decimals: u32) -> [Option<i128>; 6] {
        let asset = &self.0["summary"]["assets"][at];
        let names = [
            "opening",
            "deposits",
            "payments",
            "fees",
            "unexplained",
            "closing",
        ];
        let units = |it: &Value| number(it) / 10_i128.pow(18 - decimals);
        names.map(|name| Some(&asset[name]).filter(|it| *it != "").map(units))
    }

    /// Asserts the totals of an asset.
    #[track_caller]
    pub(crate) fn assert_totals(&self, at: usize, decimals: u32, totals: [i128; 6]) {
        assert_eq!(self.totals(at, decimals), totals.map(Some), "{:#}", self.0);
    }

    /// Splits this statement before its last payment, and downloads both parts. The second must
    /// open with the balance that closes the first, and neither may leave anything unexplained.
    #[track_caller]
    pub(crate) fn assert_splits(&self, home: &Home) {
        let times = self.lines("payment").into_iter();
        let at_ms = times.filter_map(|it| it["time_ms"].as_u64()).max();
        let (ui, at_ms) = (Ui::start(home), at_ms.expect("a payment"));
        let parts =
            ["until_ms", "from_ms"].map(|it| ui.page(&format!("/v1/statement?{it}={at_ms}")));
        let amounts = |part: usize, kind: &str| {
            let rows = parts[part].lines().map(|it| Vec::from_iter(it.split(',')));
            Vec::from_iter(rows.filter(|it| it[0] == kind).map(|it| it[3].to_owned()))
        };
        let count = |kind| amounts(0, kind).len() + amounts(1, kind).len();
        assert_eq!(amounts(0, "closing"), amounts(1, "opening"), "{parts:#?}");
        assert_eq!(
            [
                count("unexplained"),
                count("missing"),
                amounts(1, "deposit").len()
            ],
            [0; 3],
            "{parts:#?}"
        );
        assert!(!amounts(1, "payment").is_empty(), "{parts:#?}");
        for kind in ["payment", "fee"] {
            assert_eq!(count(kind), self.lines(kind).len(), "{parts:#?}");
        }
    }
}
