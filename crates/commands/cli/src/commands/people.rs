//! `quorate people` manages the people who sign in to a trustee's pages with passkeys.

use clap::{Args, Subcommand};
use quorate_protocol::command;
use quorate_wire::v1::{
    ActivatePersonRequest, AddPasskeyRequest, EndSessionsRequest, InvitePersonRequest,
    InvitePersonResponse, ListPeopleRequest, Person, PersonState, RemovePasskeyRequest,
    RemovePersonRequest,
};

use super::requests::count;
use crate::accounts::stop_on_each;
use crate::client::Client;
use crate::failure::Outcome;
use crate::operator::as_operator;
use crate::output::{Out, clock, message_json};
use crate::remote::RemoteArgs;

const EXAMPLES: &str = "\
Examples:
  quorate people invite ann --url https://pay.example.org/    prints a link for Ann
  quorate people activate ann --code 3F9A-07C2-B1D4           Ann tells you the code
  quorate people add-passkey ann                              prints a link for a spare
  quorate people list
  quorate people remove ann

These commands need an operator certificate, and take effect without a restart. The people of a
trustee are the same on all of its accounts.";

/// Invite, activate and remove the people who approve with passkeys
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct PeopleArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print a link with which a person registers a passkey. It works once, for 72 hours
    #[command(
        after_help = "Examples:\n  quorate people invite ann\n  quorate people invite dana --role requester --url https://pay.example.org/"
    )]
    Invite {
        #[command(flatten)]
        who: Who,

        /// What the person may do. Each role includes those before it
        #[arg(long, default_value = "approver", value_parser = ["reader", "requester", "approver"])]
        role: String,

        /// The address at which the person opens the pages [default: the node's node.pages_url]
        #[arg(long, value_name = "URL")]
        url: Option<String>,
    },
    /// Let a person use the passkey that they have registered
    #[command(
        after_help = "Examples:\n  quorate people activate ann --code 3F9A-07C2-B1D4\n\nGet the code in person or on a call. It shows that nobody else has used the link."
    )]
    Activate {
        #[command(flatten)]
        who: Who,

        /// The code that the person saw after creating the passkey
        #[arg(long, value_name = "CODE")]
        code: String,
    },
    /// Print a link with which an active person registers a further passkey
    #[command(
        after_help = "Examples:\n  quorate people add-passkey ann\n\nActivate it like the first one. The person still counts as one approver."
    )]
    AddPasskey(Who),
    /// Remove one passkey with its pending approvals, and end the person's sessions
    #[command(after_help = "Examples:\n  quorate people remove-passkey ann --code 3F9A-07C2-B1D4")]
    RemovePasskey {
        #[command(flatten)]
        who: Who,

        /// The passkey's code, as `quorate people list` shows it
        #[arg(long, value_name = "CODE")]
        code: String,
    },
    /// Show the people, their roles, their passkeys and their sessions
    #[command(after_help = "Examples:\n  quorate people list")]
    List {
        #[command(flatten)]
        remote: RemoteArgs,
    },
    /// End all sessions of a person. Their passkeys and their approvals stay
    #[command(after_help = "Examples:\n  quorate people sign-out ann")]
    SignOut(Who),
    /// Remove a person with their passkeys, their sessions and their pending approvals
    #[command(
        after_help = "Examples:\n  quorate people remove ann\n\nThis cannot stop a payment for which the node has already voted. If the person also has a\nTLS certificate or a gateway's token, revoke that too."
    )]
    Remove(Who),
}

#[derive(Debug, Args)]
struct Who {
    /// The person's name, as the policy's approvers have it
    #[arg(value_name = "NAME")]
    name: String,

    #[command(flatten)]
    remote: RemoteArgs,
}

/// The node to call. All accounts share the people, so the first is as good as any other.
fn connect(remote: &RemoteArgs) -> Outcome<Client> {
    let trustee = as_operator(remote.trustee()?)?;
    match remote.account.is_some() || remote.cluster_id.is_some() {
        true => Client::connect(&remote.choose(trustee)?),
        false => Client::connect(&trustee),
    }
}

/// Gives a stop to the nodes of all accounts, because the first may be down. They share the people,
/// so one answer is enough. If several answer, the first to act has seen the most sessions.
async fn stop_person<A>(
    remote: &RemoteArgs,
    stop: impl AsyncFn(&Client) -> Outcome<A>,
    person: fn(&A) -> &Option<Person>,
) -> Outcome<A> {
    let trustee = as_operator(remote.trustee()?)?;
    let reach = stop_on_each(remote, vec![trustee], stop).await?;
    reach.any(|answer| person(answer).as_ref().map_or(0, |person| person.sessions))
}

pub(crate) async fn run(args: PeopleArgs, out: Out) -> Outcome {
    match args.command {
        Command::Invite {
            who: Who { name, remote },
            role,
            url,
        } => {
            let request = InvitePersonRequest {
                name: name.clone(),
                role,
                url: url.unwrap_or_default(),
            };
            let invited = connect(&remote)?.invite_person(request).await?;
            print_link(&name, &invited, out);
        }
        Command::AddPasskey(Who { name, remote }) => {
            let request = AddPasskeyRequest { name: name.clone() };
            let added = connect(&remote)?.add_passkey(request).await?;
            let invited = added.invitation.unwrap_or_default();
            print_link(&name, &invited, out);
        }
        Command::RemovePasskey { who, code } => {
            let Who { name, remote } = who;
            let request = RemovePasskeyRequest { name, code };
            let stop = async |client: &Client| client.remove_passkey(request.clone()).await;
            let done = stop_person(&remote, stop, |done| &done.person).await?;
            tell_other_accounts(&remote, out).await?;
            out.json_pretty(&message_json("RemovePasskeyResponse", &done));
            out.line(format!(
                "removed the passkey, dropped its approvals of undecided requests, and signed {} out",
                done.person.unwrap_or_default().name
));
        }
        Command::Activate {
            who: Who { name, remote },
            code,
        } => {
            let done = connect(&remote)?
                .activate_person(ActivatePersonRequest { name, code })
                .await?;
            out.json_pretty(&message_json("ActivatePersonResponse", &done));
            let Person {
                name, role, url, ..
            } = done.person.unwrap_or_default();
            out.line(format!(
                "{name} can now sign in at {url} with the role {role}"
            ));
        }
        Command::List { remote } => {
            let all = connect(&remote)?.list_people(ListPeopleRequest {}).await?;
            out.json_pretty(&message_json("ListPeopleResponse", &all));
            list(&all.people, out);
        }
        Command::SignOut(Who { name, remote }) => {
            let request = EndSessionsRequest { name };
            let stop = async |client: &Client| client.end_sessions(request.clone()).await;
            let done = stop_person(&remote, stop, |done| &done.person).await?;
            out.json_pretty(&message_json("EndSessionsResponse", &done));
            let Person { name, sessions, .. } = done.person.unwrap_or_default();
            out.line(format!(
                "ended {} of {name}",
                count(sessions as usize, "session")
            ));
        }
        Command::Remove(who) => remove(who, out).await?,
    }
    Ok(())
}

fn print_link(name: &str, invited: &InvitePersonResponse, out: Out) {
    out.json_pretty(&message_json("InvitePersonResponse", invited));
    out.line(format!(
        "Send this link to {name}. It works once, until {}:\n  {}\n\
         {name} then sees a code. Get it in person or on a call, and run:\n  {}",
        clock(invited.expires_ms),
        invited.link,
        command!("quorate people activate {} --code CODE", name).line()
    ));
}

fn list(people: &[Person], out: Out) {
    if people.is_empty() {
        return out.line("this trustee has no people yet. `quorate people invite NAME` adds one");
    }
    let mut table = out.table(&[
        "name", "role", "state", "since", "sessions", "pages", "passkey",
    ]);
    let rows = people.iter().flat_map(|it| {
        // An earlier release lists no passkeys.
        let own = it
            .passkeys
            .is_empty()
            .then_some((it, it.state(), it.since_ms, ""));
        let each = it.passkeys.iter();
        each.map(move |key| (it, key.state(), key.since_ms, &*key.code))
            .chain(own)
    });
    for (it, state, since_ms, code) in rows {
        let state = match state {
            PersonState::Active => "active",
            PersonState::Registered => "waits for `people activate`",
            PersonState::Expired => "the invitation has expired",
            _ => "invited",
        };
        table.add_row([
            &it.name,
            &it.role,
            state,
            &clock(since_ms),
            &it.sessions.to_string(),
            &it.url,
            code,
        ]);
    }
    out.line(table);
}

/// The nodes of the other accounts would otherwise notice a removal only within a second.
async fn tell_other_accounts(remote: &RemoteArgs, out: Out) -> Outcome {
    let all = as_operator(remote.trustee()?)?.each_account();
    for other in all.iter().filter(|_| all.len() > 1) {
        if let Err(failure) = Client::connect(other)?
            .list_people(ListPeopleRequest {})
            .await
        {
            let account = other.context.account.as_deref().unwrap_or_default();
            out.note(format!(
                "note: the account {account} did not answer, and drops the approvals as soon as its node runs: {}",
                failure.message()
            ));
        }
    }
    Ok(())
}

async fn remove(Who { name, remote }: Who, out: Out) -> Outcome {
    let request = RemovePersonRequest { name };
    let stop = async |client: &Client| client.remove_person(request.clone()).await;
    let done = stop_person(&remote, stop, |done| &done.person).await?;
    tell_other_accounts(&remote, out).await?;
    out.json_pretty(&message_json("RemovePersonResponse", &done));
    let Person { name, sessions, .. } = done.person.unwrap_or_default();
    out.line(format!(
        "removed {name}, ended {}, and dropped their approvals of undecided requests",
        count(sessions as usize, "session")
    ));
    Ok(())
}
