//! Finds out which items of the set-up are done, from the trustee's files and its nodes.

use quorate_node::policy::StartingPolicy;
use quorate_protocol::command;
use quorate_wire::v1::{ListPaymentsRequest, ListPeopleRequest, Person};

use super::trustee::Account;
use crate::checklist::{self, Item};
use crate::client::Client;
use crate::commands::chain::configured;
use crate::commands::policy::install::starting_text;
use crate::doctor::upkeep;
use crate::failure::Outcome;
use crate::files;
use crate::operator::as_operator;
use crate::output::{Out, clock_ms};
use crate::remote::Target;
use crate::setup_answers::{Answers, Topic};
use crate::setup_dirs::Home;

/// The list is empty unless `quorate setup` has made this trustee on this machine.
pub(super) async fn items(targets: &[Target], accounts: &[Account], out: Out) -> Vec<Item> {
    let Some(first) = targets.first() else {
        return Vec::new();
    };
    // A removed trustee has nothing left to set up.
    if accounts.iter().all(|account| account.has_left) {
        return Vec::new();
    }
    let home = Home::beside(&first.context.cacert);
    let is_here = accounts.iter().all(|account| account.config.is_some());
    let answers = match Answers::read(&home) {
        Ok(Some(answers)) if is_here => answers,
        Err(failure) if is_here => {
            out.note(format!("warning: {failure}"));
            return Vec::new();
        }
        _ => return Vec::new(),
    };
    let mut items = checklist::of_files(&home, &answers);
    // An item that cannot be checked is left out, because it may well be done.
    if accounts[0].failure.is_none()
        && let Ok(people) = people(first).await
    {
        items.extend(checklist::of_people(&home, &answers, &people));
    }
    for (target, account) in targets.iter().zip(accounts) {
        let mut own = of_account(&home, &answers, target, account).await;
        if let Some(name) = target.account() {
            own.iter_mut()
                .for_each(|item| item.text.insert_str(0, &format!("{name}: ")));
        }
        items.extend(own);
    }
    items
}

async fn people(target: &Target) -> Outcome<Vec<Person>> {
    let node = Client::connect(&as_operator(target.clone())?)?;
    Ok(node.list_people(ListPeopleRequest {}).await?.people)
}

async fn of_account(
    home: &Home,
    answers: &Answers,
    target: &Target,
    account: &Account,
) -> Vec<Item> {
    let Some((config, rules)) = account
        .config
        .as_ref()
        .and_then(|path| configured(path).ok())
    else {
        return Vec::new();
    };
    let backup = crate::shell::backup(&home.config());
    let mut items = Vec::from_iter(upkeep::last_backup(&config).map(|last| {
        Item::new(
            "first_backup",
            last.is_some(),
            "A backup has been made. Keep copies off this server.",
            format!("Back up before the account holds money, and copy the file off this server: {backup}"),
        )
    }));
    if rules.settlement().payments().is_none() {
        return items;
    }
    if !answers.declined.contains(&Topic::DailyLimit)
        && let Ok(text) = files::read_text(&config.node.policy.path)
    {
        let chosen = answers.policies.get(&rules.cluster_id().to_string());
        let mut default = StartingPolicy::new(clock_ms()).with_trial_of(&text);
        default.people = chosen
            .map(|chosen| chosen.people.clone())
            .unwrap_or_default();
        let has_limit = chosen.is_some_and(|chosen| !chosen.daily_limits.is_empty());
        let flag = format!(
            "{}AMOUNT",
            target
                .account()
                .map_or(String::new(), |name| format!("{name}="))
        );
        items.push(Item::new(
            "daily_limit",
            has_limit || text.replace("\r\n", "\n") != starting_text(&rules, &default),
            match has_limit {
                true => "You have chosen a daily limit.",
                false => "The policy is your own.",
            },
            format!(
                "Choose your daily limit: {}",
                command!(
                    "quorate setup configure --daily-limit {} --dir {}",
                    flag,
                    home.dir_flag()
                )
                .line()
            ),
        ));
    }
    if let Some(payees) = account.payees {
        let book = config.node.address_book.display();
        let open = format!("Enter your payees in {book}, and confirm each address with its owner.");
        items.push(Item::new(
            "payees",
            payees > 0,
            "The address book has payees.",
            open,
        ));
    }
    if account.is_current
        && let Ok(has_paid) = has_paid(target).await
    {
        let open = "When the first line says that the account can pay, and all trustees have a \
                    backup, send it a small amount, and make a first payment.";
        items.push(Item::new(
            "first_payment",
            has_paid,
            "A payment has been made.",
            open.into(),
        ));
    }
    items
}

async fn has_paid(target: &Target) -> Outcome<bool> {
    let request = ListPaymentsRequest {
        confirmed_only: true,
        page_size: 1,
        ..ListPaymentsRequest::default()
    };
    let page = Client::connect(target)?.list_payments(request).await?;
    Ok(!page.payments.is_empty() || !page.next_page_token.is_empty())
}
