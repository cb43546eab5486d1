//! Tests the stops that cover all accounts, while some of their nodes are down.

use std::path::Path;

use super::says;
use crate::common::{Dev, Home, has, run, text, until};

/// The node of the account bitcoin is down before and after this.
pub(super) fn a_stop_reaches_every_account(home: &Home, dev: &Dev) {
    let accounts = dev.ready()["accounts"].take();
    let config = |account: &str| text(&accounts[account]["nodes"][0]["config"]);
    run(home, "people invite zoe --url https://pay.example.org/");
    run(home, "dev stop node1 --account anvil --data-dir cluster");
    has(&says(home, 0, "people remove zoe"), &["removed zoe"]);
    has(
        &says(home, 3, "addresses --stop x"),
        &[
            "(anvil): cannot communicate",
            "(solana): this account has no",
        ],
    );

    let offline = format!(
        "pause --all-accounts --reason theft --config {}",
        config("cosmos")
    );
    let said = says(home, 0, &offline);
    assert_eq!(
        said.matches("is down, and starts paused").count(),
        2,
        "{said}"
    );
    assert_eq!(
        said.matches("is running, and is paused").count(),
        2,
        "{said}"
    );

    // The only node that this context reaches names the accounts even without its address book.
    let book = run(home, "addresses --account cosmos")["path"].take();
    let book = Path::new(text(&book));
    let intact = std::fs::read(book).unwrap_or_default();
    std::fs::write(book, "[broken").expect("a file");
    has(
        &says(home, 1, "pause --node own"),
        &[
            "does not reach",
            "solana",
            "quorate pause --config FILE --offline",
        ],
    );
    std::fs::write(book, intact).expect("a file");

    run(home, "dev start node1 --account anvil --data-dir cluster");
    let state = until("the restarted account", || {
        let told = home.run(&["policy", "explain", "--account", "anvil", "--json"]);
        (told.code == 0).then(|| told.json())
    });
    assert_eq!(state["policy"]["paused"]["reason"], "theft");
    let said = says(home, 1, "resume --all-accounts");
    assert_eq!(said.matches("has resumed").count(), 3, "{said}");
}
