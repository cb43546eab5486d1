//! Compares the search, which reads an index, with the lists, which read the state itself.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::ui::Ui;
use super::until;

fn each<'a>(parent: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    parent[name].as_array().into_iter().flatten()
}

fn sums<'a>(all: impl Iterator<Item = &'a Value>) -> BTreeMap<String, u128> {
    let mut sums = BTreeMap::new();
    for it in all {
        let units = quorate_invoice::amount::read(super::text(&it["amount"]), "", 18);
        *sums.entry(it["asset"].to_string()).or_default() += units.expect("an amount");
    }
    sums
}

/// Waits until both have the same payments and sums, and returns the search for those that are paid.
#[track_caller]
pub(crate) fn agrees_with_the_lists(ui: &Ui) -> Value {
    let read = |text: String| serde_json::from_str::<Value>(&text).expect("JSON");
    let list = |query| read(ui.page(&format!("/v1/payments?page_size=1000&{query}")));
    let search = |stage: u8| {
        let wanted = json!({"stage": stage, "pageSize": 1000}).to_string();
        read(ui.post("/v1/search", "application/json", wanted))
    };
    let names = |page: &Value| {
        let is_payment = |it: &&Value| {
            !it["description"]
                .to_string()
                .contains("change of the rules")
        };
        let name = |it: &Value| format!("{} {} {}", it["txId"], it["digest"], it["status"]);
        BTreeSet::from_iter(each(page, "payments").filter(is_payment).map(name))
    };
    until("a search that agrees with the lists", || {
        let (export, paid) = (list("confirmed_only=true"), search(2));
        let all = ["scope=PAYMENT_SCOPE_HISTORY", "scope=PAYMENT_SCOPE_OPEN"].map(list);
        let moved = sums(each(&export, "payments").flat_map(|it| each(it, "movements")));
        let listed = (&names(&all[0]) | &names(&all[1]), names(&export), moved);
        let found = (names(&search(0)), names(&paid), sums(each(&paid, "sums")));
        println!("listed: {listed:?}\nfound: {found:?}");
        (listed == found && paid["total"] == listed.1.len()).then_some(paid)
    })
}
