//! Tests how the pages word the messages of several accounts.

use crate::common::ui::Ui;
use crate::common::{Home, has, run};

pub(super) fn a_page_keeps_what_was_typed_and_names_the_account(home: &Home, ui: &Ui) {
    let review = |account: &str, id: &str, asset: &str| {
        let fields = format!("tx_id={id}&payee=acme&amount=0.37&asset={asset}");
        ui.submit(&format!("/accounts/{account}/new"), &fields)
    };
    run(
        home,
        "request q1--assets --pay acme --amount 0.37SOL --account solana --yes",
    );
    has(
        &review("solana", "q2", "SOL"),
        &["also appears as q1--assets (open"],
    );
    has(
        &review("cosmos", "q1--assets", "ATOM"),
        &["also open on the account solana"],
    );
    run(home, "cancel q1--assets --account solana");

    has(
        &review("cosmos", "a", "ATOM"),
        &["see the page of a on the account anvil"],
    );
    has(
        &review("cosmos", "c", "ATOM"),
        &["see the page of c on the account cosmos. It is paid"],
    );
}
