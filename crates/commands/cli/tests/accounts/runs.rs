//! Corrects and repeats a payment run that spans accounts.

use super::says;
use crate::common::ui::Ui;
use crate::common::{Home, has, run, until};

/// The query that names the run of a row on Solana.
fn run_of(home: &Home, id: &str) -> String {
    let inbox = run(home, "inbox --account solana");
    let rows = inbox["payments"].as_array().expect("payments");
    let row = rows.iter().find(|row| row["tx_id"] == id).expect(id);
    format!("by=node1&expires={}", row["request"]["expires_ms"]).replace('"', "")
}

pub(super) fn a_corrected_run_keeps_its_other_accounts(home: &Home, ui: &Ui) {
    let request = |amount: &str, flags: &str| {
        let file =
            format!("account,payee,amount,asset\nanvil,acme,0.031,ETH\nsolana,acme,{amount},SOL");
        std::fs::write(home.path().join("wages.csv"), file).expect("a file");
        says(
            home,
            0,
            &format!("request --file wages.csv --name jan {flags}"),
        );
    };
    let until_listed = |run: &str, words: &str| {
        until(words, || {
            ui.page(&format!("/again?{run}"))
                .contains(words)
                .then_some(())
        });
    };
    request("0.32", "--yes");
    says(home, 0, "approve jan-acme-eth --account anvil --yes");
    let first = run_of(home, "jan-acme-sol");
    until_listed(&first, "This row was paid");
    request("0.032", "--yes --replace-run");
    let corrected = run_of(home, "jan-acme-sol");
    assert_ne!(corrected, first);
    says(home, 0, "approve jan-acme-sol --account solana --yes");
    until_listed(&corrected, "These 2 rows were paid");

    let fields = "name=feb&pay.solana.jan-acme-sol=on&amount.solana.jan-acme-sol=0.032";
    let review = ui.submit("/again", &format!("{corrected}&{fields}"));
    has(&review, &["Request 1 payment?", "/accounts/solana/confirm"]);
    ui.confirm_at("/accounts/solana/confirm", &review, "");
    let page = ui.page(&format!("/run?{}&skip=0", run_of(home, "feb-acme-sol")));
    has(&page, &["1 left out, 0 the same", "0 left out, 1 the same"]);
    says(home, 0, "cancel feb-acme-sol --account solana --operator");
}
