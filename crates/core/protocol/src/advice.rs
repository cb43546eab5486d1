//! Builds the commands that messages advise, so that they run as printed.
//!
//! [`command!`](crate::command) fills a template with ids, paths and an account. A test in the crate
//! `cli` finds every template in the source, and gives it to a shell and to the argument parser.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::{ClusterId, NodeId, TxId};

/// Builds a [`Command`] from a template, in which each `{}` is a whole argument.
///
/// A command that concerns one account begins with `on` and that account's name, as in
/// `command!(on account, "quorate give-up {} --dry-run", tx_id)`. The name is an `Option<&str>`,
/// and is `None` for a trustee with only one account.
///
/// Write positional arguments before the flags, because a `{}` after a flag is that flag's value.
#[macro_export]
macro_rules! command {
    (on $account:expr, $template:literal $(, $value:expr)* $(,)?) => {{
        // This makes the compiler check that each `{}` has a value.
        let _ = format_args!($template $(, stringify!($value))*);
        $crate::advice::Command::fill($template, &[$(&$value),*], $account)
    }};
    ($template:literal $(, $value:expr)* $(,)?) => {
        $crate::command!(on None, $template $(, $value)*)
    };
}

/// A command line that a POSIX shell splits into the intended arguments.
///
/// It is displayed between backticks, as messages quote commands. [`Command::line`] has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    line: String,
}

/// The word of a template that stands for a value.
const PLACEHOLDER: &str = "{}";

impl Command {
    /// Fills a template. Call it through [`command!`](crate::command), so that the test finds it.
    pub fn fill(template: &str, values: &[&dyn Argument], account: Option<&str>) -> Self {
        let mut values = values.iter().map(|value| value.texts());
        let mut words = template.split_whitespace().peekable();
        let is_flag = |word: &str| word.starts_with('-');

        let mut line = Vec::new();
        while let Some(name) = words.next_if(|word| !is_flag(word) && *word != PLACEHOLDER) {
            line.push(name.to_owned());
        }

        let mut positionals = Vec::new();
        while let Some(word) = words.next_if(|word| !is_flag(word)) {
            match word {
                PLACEHOLDER => positionals.extend(values.next().unwrap_or_default()),
                constant => positionals.push(constant.to_owned()),
            }
        }

        let mut flags = Vec::new();
        while let Some(word) = words.next() {
            if words.next_if_eq(&PLACEHOLDER).is_some() {
                let texts = values.next().unwrap_or_default();
                flags.extend(texts.iter().map(|text| flag_with_value(word, text)));
            } else {
                flags.push(word.to_owned());
            }
        }
        flags.extend(account.map(|name| flag_with_value("--account", name)));

        // An id may begin with a hyphen. Only after `--` is it not taken for a flag.
        if positionals.iter().any(|text| is_flag(text)) {
            line.append(&mut flags);
            line.push("--".to_owned());
        }
        line.extend(positionals.iter().map(|text| shell_word(text)));
        line.append(&mut flags);
        Self {
            line: line.join(" "),
        }
    }

    /// The command without backticks, for a line of its own or for a field of JSON.
    pub fn line(&self) -> &str {
        &self.line
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.line)
    }
}

/// A flag with its value, as an operator can paste it into a shell.
pub fn flag_with_value(flag: &str, value: &str) -> String {
    // As a separate word, a value with a leading hyphen would be taken for the next flag.
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{flag}{separator}{}", shell_word(value))
}

/// Quotes a text for a POSIX shell, if it needs quotes. The commands of other programs use it too.
pub fn shell_word(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.:/=@,+".contains(letter);
    // zsh replaces a word that begins with `=` by the path of a program.
    if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// What can fill a `{}`. `None` leaves the argument out with its flag, and a list repeats both.
pub trait Argument {
    /// The values as the program should receive them, without quotes.
    fn texts(&self) -> Vec<String>;
}

macro_rules! displayed_arguments {
    ($($kind:ty),*) => {$(
        impl Argument for $kind {
            fn texts(&self) -> Vec<String> {
                vec![self.to_string()]
            }
        }
    )*};
}

displayed_arguments!(str, String, TxId, NodeId, ClusterId, u16, u32, u64, usize);

impl Argument for Path {
    fn texts(&self) -> Vec<String> {
        vec![self.display().to_string()]
    }
}

impl Argument for PathBuf {
    fn texts(&self) -> Vec<String> {
        self.as_path().texts()
    }
}

impl<T: Argument + ?Sized> Argument for &T {
    fn texts(&self) -> Vec<String> {
        T::texts(self)
    }
}

impl<T: Argument> Argument for Option<T> {
    fn texts(&self) -> Vec<String> {
        self.as_slice().texts()
    }
}

impl<T: Argument> Argument for [T] {
    fn texts(&self) -> Vec<String> {
        self.iter().flat_map(Argument::texts).collect()
    }
}

impl<T: Argument> Argument for Vec<T> {
    fn texts(&self) -> Vec<String> {
        self.as_slice().texts()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    #[test]
    fn the_account_is_named_only_if_the_trustee_has_several() {
        let advice = |account| command!(on account, "quorate give-up {} --dry-run", "inv-1");
        assert_eq!(
            advice(None).to_string(),
            "`quorate give-up inv-1 --dry-run`"
        );
        assert_eq!(
            advice(Some("sol")).line(),
            "quorate give-up inv-1 --dry-run --account sol"
        );
    }

    #[test]
    fn a_value_stays_one_argument() {
        let path = Path::new("Bob's files/$HOME {}.toml");
        assert_eq!(
            command!("quorate run --config {}", path).line(),
            r"quorate run --config 'Bob'\''s files/$HOME {}.toml'"
        );
    }

    #[test]
    fn an_id_with_a_leading_hyphen_does_not_become_a_flag() {
        assert_eq!(
            command!(on Some("a"), "quorate give-up {} --also {}", "--yes", "-2").line(),
            "quorate give-up --also=-2 --account a -- --yes"
        );
    }

    #[test]
    fn a_flag_appears_once_for_each_of_its_values() {
        let advice = command!(
            "quorate backup {} --config {} --include {}",
            "out",
            None::<&str>,
            vec!["a", "b"]
        );
        assert_eq!(advice.line(), "quorate backup out --include a --include b");
    }
}
