//! Tests that nobody's pause is hidden behind a colleague's earlier one.

use crate::common::terminal::Terminal;
use crate::common::ui::Ui;
use crate::common::{Home, Run, has, run, signal, until_gone};
use crate::policy::{alone, until_policy};

const FRAUD: &str = "FRAUD, do not resume";

fn pause(home: &Home, name: &str, reason: &str) -> Run {
    let cert = format!("cluster/node1/{name}.crt");
    let key = format!("cluster/node1/{name}.key");
    let words = ["pause", "--reason", reason, "--cert", &cert, "--key", &key];
    home.run(&words).expect(0)
}

fn is_paused(home: &Home) -> bool {
    !until_policy(home, "node1", |_| true)["paused"].is_null()
}

#[test]
fn every_pause_is_shown_and_resume_asks_a_person_but_no_script() {
    let home = &Home::new();
    let dev = alone(home, &["--processes"]);
    for name in ["ben", "ann"] {
        let issue = "certs issue --role approver --node-id node1 --dir cluster/node1";
        run(home, &format!("{issue} --name {name}"));
    }
    assert!(!pause(home, "ben", "upgrade").stderr.contains("already"));
    let asked = Terminal::run(home, "resume");
    let told = pause(home, "ann", FRAUD).stderr;
    has(&told, &["was paused already", "ben", "upgrade", FRAUD]);
    // The first answer was given without knowing Ann's reason.
    let both = ["ben", "upgrade", "ann", FRAUD];
    let shown = asked.answer("y\nn");
    has(&shown, &["have changed", FRAUD, "no pause was ended"]);

    let killed = dev.pid(1);
    signal(killed, "KILL");
    until_gone(killed);
    assert!(is_paused(home));
    has(&home.run(&["status"]).stdout, &both);
    has(&home.run(&["policy", "explain"]).stdout, &both);
    has(&Terminal::run(home, "resume").answer("y"), &both);
    assert!(!is_paused(home));
    let idle = Terminal::run(home, "resume").answer("n");
    assert!(idle.contains("was not paused") && !idle.contains("[y/N]"));

    let ways: [&dyn Fn() -> String; 3] = [
        &|| home.run(&["resume"]).expect(0).stderr,
        &|| Terminal::run(home, "resume --json").answer("n"),
        &|| Terminal::run(home, "resume --yes").answer("n"),
    ];
    for resume in ways {
        pause(home, "ben", "upgrade");
        pause(home, "ann", FRAUD);
        has(&resume(), &both);
        assert!(!is_paused(home));
    }

    let ui = Ui::start(home);
    let path = "/act?do=resume";
    pause(home, "ben", "upgrade");
    let outdated = ui.page(path);
    pause(home, "ann", FRAUD);
    has(
        &ui.confirm_at(path, &outdated, ""),
        &["Nothing was resumed"],
    );
    has(&ui.page("/"), &both);
    let page = ui.page(path);
    has(&page, &["Resuming ends every pause", FRAUD]);
    ui.confirm_at(path, &page, "");
    assert!(!is_paused(home));

    for number in 1..=9 {
        let told = pause(home, "ben", &format!("reason {number}")).stderr;
        assert_eq!(told.contains("has not stored your reason"), number == 9);
    }
}
