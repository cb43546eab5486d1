//! The bar at the top of each page: the navigation, and who has signed in.

use maud::{Markup, html};

/// The pages by their section, each with its link and its name. A section leads to its first page.
const SECTIONS: [(&str, &[(&str, &str)]); 4] = [
    ("Inbox", &[("./", "Inbox")]),
    (
        "Payments",
        &[
            ("./requests", "Open requests"),
            ("./history", "History"),
            ("./new", "New request"),
        ],
    ),
    (
        "Balances",
        &[("./balances", "Balances"), ("./statement", "Statement")],
    ),
    (
        "Operations",
        &[
            ("./policy", "Policy"),
            ("./ballots", "Ballots"),
            ("./trustees", "Trustees"),
            ("./health", "Health"),
            ("./vote", "Vote"),
        ],
    ),
];

/// Pages without an entry, each with a page of the section that it belongs to.
const WITHIN: [(&str, &str); 4] = [
    ("./payment", "./requests"),
    ("./calls", "./new"),
    ("./ballot", "./ballots"),
    ("./act", "./ballots"),
];

/// The sections, and the pages of the section that has `path`. Only pages that are `offered` appear.
pub(super) fn links(path: &str, offered: impl Fn(&str) -> bool) -> Markup {
    let place = WITHIN
        .iter()
        .find(|it| it.0 == path)
        .map_or(path, |it| it.1);
    let current = SECTIONS
        .iter()
        .find(|(_, pages)| pages.iter().any(|it| it.0 == place));
    html! {
        nav aria-label="Sections" {
            @for (name, pages) in SECTIONS {
                @if let Some((first, _)) = pages.iter().find(|it| offered(it.0)) {
                    a href=(first) aria-current=[current.filter(|it| it.0 == name).map(|_| "true")] { (name) }
                }
            }
        }
        @if let Some((section, pages)) = current.filter(|it| it.1.len() > 1) {
            nav #pages aria-label=(section) {
                @for (link, name) in pages.iter().filter(|it| offered(it.0)) {
                    a href=(link) aria-current=[(*link == path).then_some("page")] { (name) }
                }
            }
        }
    }
}

/// The caller's name, and the button that ends its session.
pub(super) fn caller(name: &str, has_session: bool, root: &str) -> Markup {
    html! {
        form #me method="post" action={ (root) "leave" } {
            strong { (name) }
            @if has_session { button .quiet { "Sign out" } }
        }
    }
}
