//! Names the evidence of a failure, labels payments for lists, and adds the account to advice.

use quorate_protocol::wire::FailureEvidence;

/// `PROVEN` and the like.
pub fn evidence_word(failure: FailureEvidence) -> &'static str {
    failure
        .as_str_name()
        .trim_start_matches("FAILURE_EVIDENCE_")
}

/// What a list shows beside a state, such as `observed` and `was undone`.
pub fn labels(failure: FailureEvidence, undone_ms: u64) -> impl Iterator<Item = String> {
    let evidence = (failure != FailureEvidence::Unspecified).then(|| evidence_word(failure));
    let undone = (undone_ms > 0).then_some("was undone");
    evidence.into_iter().chain(undone).map(str::to_lowercase)
}

/// The commands that take no `--account`, or that are meant for all accounts.
const WITHOUT_ACCOUNT: &str = "--help,audit migrate,certs,chain recover,completions,config,demo,\
    dev,dry-run,gateway,keygen,man,pause,pbft,restore,rules accept,rules change,run,safe,setup,\
    sim,test-byzantine,verify,version";

/// Adds the account to each command that a text quotes, unless it names one or covers them all.
/// What is between double quotes stays as it is, because a person may have written it.
pub fn on_account(text: &str, account: Option<&str>) -> String {
    let is_whole = |command: &str| {
        let flags = ["--account", "--all-accounts", "--config"];
        flags.iter().any(|it| command.contains(it))
            || WITHOUT_ACCOUNT.split(',').any(|it| command.starts_with(it))
    };
    let quotation = text.find('"')..text.rfind('"');
    let mut at = 0;
    let parts = text.split('`').map(|it| {
        let account = account.filter(|_| !quotation.contains(&Some(at)));
        at += it.len() + 1;
        match account.zip(it.strip_prefix("quorate ")) {
            Some((name, command)) if !is_whole(command) => format!("{it} --account {name}"),
            _ => it.to_owned(),
        }
    });
    Vec::from_iter(parts).join("`")
}

#[cfg(test)]
mod tests {
    use super::on_account;

    #[test]
    fn the_account_is_added_once_and_only_where_it_applies() {
        let once = on_account("run `quorate resume`", Some("a"));
        assert_eq!(once, "run `quorate resume --account a`");
        for text in [&*once, "`quorate verify`", "`quorate pause`"] {
            assert_eq!(on_account(text, Some("b")), text);
        }
    }

    #[test]
    fn a_quotation_is_not_changed() {
        for reason in ["see `quorate status x`", "\" `quorate status x", "`"] {
            let text = |flag| format!("bob: \"{reason}\". See `quorate inbox{flag}`");
            assert_eq!(on_account(&text(""), Some("a")), text(" --account a"));
        }
    }
}
