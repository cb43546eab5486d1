//! Gives every command that the product prints to the real argument parser.

mod source;

use std::path::Path;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _};
use quorate_protocol::advice::{Argument, Command};

use self::source::{Form, Quoted, Scanner, product_files};
use crate::cli::Cli;
use crate::scope::Scope;

/// The values that may fill a gap, with the most awkward first. Each gap has its own, so that the
/// parser's error shows which gap needs another kind of value.
fn samples(gap: usize) -> Vec<String> {
    let number = gap + 1;
    vec![
        format!("-Bob's \"files\" $HOME `id` *{number}"),
        format!("-inv-{number}"),
        format!("name{number}"),
        format!("{number}"),
        format!("{number:064x}"),
        format!("0x{number:040x}"),
        format!("{number:064x}:0"),
        format!("example.org:{number}"),
        format!("https://example.org/{number}"),
        format!("section.key={number}"),
        format!("amount=Net {number}"),
        format!("age1key{number}"),
        // This is an encoded statement.
        format!("7a01{number:02x}"),
        ",".to_owned(),
        format!("2027-01-{number:02}"),
    ]
}

/// Whether a word stands for a value that the reader or the program supplies.
fn is_gap(word: &str) -> bool {
    let is_capitals = word.contains(char::is_uppercase) && !word.contains(char::is_lowercase);
    let is_abridged = word.contains(['…', '$']) || word.contains("...");
    word == "{}" || !word.starts_with('-') && (is_capitals || is_abridged)
}

/// The arguments that a real shell passes to the program.
fn split_by_shell(line: &str) -> Vec<String> {
    let script = format!("printf '%s\\0' {line}");
    let output = std::process::Command::new("/bin/sh")
        .args(["-c", &script])
        .output();
    let words = String::from_utf8(output.unwrap().stdout).unwrap();
    words.split_terminator('\0').map(str::to_owned).collect()
}

/// The arguments of a command whose gaps have these values.
fn filled(words: &[String], form: Form, values: &[&String]) -> Vec<String> {
    if let Form::Template { names_account } = form {
        let template = words
            .iter()
            .map(|word| if is_gap(word) { "{}" } else { word });
        let template = Vec::from_iter(template).join(" ");
        let values = Vec::from_iter(values.iter().map(|value| value as &dyn Argument));
        let command = Command::fill(&template, &values, names_account.then_some("second"));
        return split_by_shell(command.line());
    }
    let mut values = values.iter();
    let fill = |word: &String| match is_gap(word) {
        true => values.next().unwrap().to_string(),
        false => word.clone(),
    };
    words.iter().map(fill).collect()
}

/// Every value that the parser has read.
fn values_read(matches: &ArgMatches) -> Vec<String> {
    let own = matches.ids().flat_map(|id| matches.get_raw(id.as_str()));
    let own = own.flatten().map(|value| value.display().to_string());
    let below = matches.subcommand().map(|(_, below)| values_read(below));
    own.chain(below.unwrap_or_default()).collect()
}

struct Checker {
    parser: clap::Command,
    scanner: Scanner,
    commands_seen: usize,
}

impl Checker {
    fn new() -> Self {
        let parser = Cli::command();
        let names = parser.get_subcommands().map(clap::Command::get_name);
        let subcommands = names.map(str::to_owned).collect();
        Self {
            parser,
            scanner: Scanner { subcommands },
            commands_seen: 0,
        }
    }

    fn faults_in(&mut self, source: &str) -> Vec<String> {
        let mut faults = Vec::new();
        for quoted in self.scanner.scan(source) {
            self.commands_seen += 1;
            if let Err(fault) = self.check(&quoted) {
                faults.push(format!("`{}`: {fault}", quoted.line));
            }
        }
        faults
    }

    fn check(&mut self, quoted: &Quoted) -> Result<(), String> {
        if quoted.form == Form::Message && quoted.line.contains('{') {
            return Err("it inserts a value, so build it with command!".into());
        }
        let line = quoted.line.replace("quorate COMMAND", "quorate status");
        let words = shlex::split(&line).ok_or("a quotation does not end")?;
        let Some(cli) = self.parse(&words, quoted.form)? else {
            return Ok(());
        };
        let may_lack_account = match quoted.form {
            Form::Template { names_account } => !names_account,
            Form::Message => true,
            Form::Example => false,
        };
        let selects_account = |word: &String| word == "--account" || word == "--config";
        if may_lack_account
            && cli.scope() == Scope::OneAccount
            && !words.iter().any(selects_account)
        {
            return Err("it needs an account, so build it with command!(on account, ..)".into());
        }
        Ok(())
    }

    /// Parses a command with the first samples that fit. It is `None` if there is nothing to run.
    fn parse(&mut self, words: &[String], form: Form) -> Result<Option<Cli>, String> {
        let gaps = words.iter().filter(|word| is_gap(word)).count();
        let mut candidates = Vec::from_iter((0..gaps).map(samples));
        if !matches!(form, Form::Template { .. }) {
            // The reader types these values, so no builder protects a leading hyphen.
            for samples in &mut candidates {
                samples.retain(|sample| !sample.starts_with('-'));
            }
        }
        loop {
            let values = Vec::from_iter(candidates.iter().map(|samples| &samples[0]));
            let arguments = filled(words, form, &values);
            let error = match self.parser.try_get_matches_from_mut(arguments) {
                Ok(matches) => {
                    let read = values_read(&matches);
                    return match values.iter().find(|value| !read.contains(value)) {
                        Some(lost) => Err(format!("the value {lost} did not arrive unchanged")),
                        None => Ok(Some(Cli::from_arg_matches(&matches).unwrap())),
                    };
                }
                Err(error) => error,
            };
            if is_harmless(error.kind(), words, form) {
                return Ok(None);
            }
            let refused = error
                .get(ContextKind::InvalidValue)
                .map(ToString::to_string);
            let gap = candidates
                .iter_mut()
                .find(|samples| samples.len() > 1 && samples.first() == refused.as_ref());
            let Some(samples) = gap else {
                let text = error.to_string();
                let cause = text.split("\n\n").next().unwrap_or_default();
                return Err(Vec::from_iter(cause.split_whitespace()).join(" "));
            };
            match error.get(ContextKind::ValidValue) {
                Some(ContextValue::Strings(allowed)) if !allowed.is_empty() => {
                    *samples = vec![allowed[0].clone()];
                }
                _ => drop(samples.remove(0)),
            }
        }
    }
}

/// Whether the parser has only printed its help, or a help text has only named another command.
fn is_harmless(error: ErrorKind, words: &[String], form: Form) -> bool {
    match error {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
        ErrorKind::MissingRequiredArgument
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            form == Form::Example && !words.iter().any(|word| word.starts_with('-'))
        }
        _ => false,
    }
}

#[test]
fn every_printed_command_runs_as_printed() {
    let crates = &Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut checker = Checker::new();
    let mut faults = String::new();
    for path in product_files(crates) {
        let source = std::fs::read_to_string(&path).unwrap();
        if source.contains("quorate ") {
            let name = path.strip_prefix(crates).unwrap().display();
            for fault in checker.faults_in(&source) {
                faults += &format!("{name}: {fault}\n");
            }
        }
    }
    println!("{} commands were checked.", checker.commands_seen);
    assert!(checker.commands_seen > 400, "the scanner misses commands");
    assert!(faults.is_empty(), "{faults}");
}

#[test]
fn each_kind_of_wrong_advice_is_found() {
    let mut checker = Checker::new();
    for (source, expected) in [
        (r#""run `quorate infos`""#, "unrecognized subcommand"),
        (r#""then: quorate info --nothing""#, "unexpected argument"),
        (r#""run `quorate verify`""#, "required arguments"),
        (r#""run `quorate info --timeout soon`""#, "invalid value"),
        (r#"format!("see `quorate status {id}`")"#, "inserts a value"),
        (r#""run `quorate resume`""#, "needs an account"),
        (r#"command!("quorate give-up {}", id)"#, "needs an account"),
        (r#"command!(on a, "quorate verify {}", file)"#, "--account"),
    ] {
        let faults = checker.faults_in(source).concat();
        assert!(faults.contains(expected), "{source}: {faults}");
    }
    let right = r#"command!(on a, "quorate give-up {}", id); "see `quorate info`""#;
    assert_eq!(checker.faults_in(right), [""; 0]);
}
