//! Writes a command's output: human-readable tables and sentences, or JSON with `--json`. Colours
//! are used only on a terminal.

mod ballot;
mod events;
mod json;
mod pbft;
mod section;
mod words;

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use comfy_table::{Cell, Color, ContentArrangement, Table, presets};
use serde_json::Value;

pub use ballot::{path_text, print_advice, print_ballot, print_text};
pub use events::{event_line, event_text, message_line};
pub use json::{message_json, message_json_as};
pub use pbft::pbft_text;
pub(crate) use section::Section;
pub use words::{
    NEVER_SEEN, ago, choice_text, clock, clock_ms, encoding_of, peer_trouble, short_hex,
    standing_word, state_word, stream_word,
};

use crate::failure::Failure;

/// The width of a table when there is no terminal to give one.
pub const USUAL_WIDTH: u16 = 100;

/// A terminal that reports a smaller width than this is assumed not to know its width.
const NARROW: u16 = 40;

/// Where and how a command prints.
#[derive(Clone, Copy, Debug)]
pub struct Out {
    json: bool,
    colour: bool,
    terminal: bool,
}

/// What a colour means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// As it should be.
    Good,
    /// Something is wrong.
    Bad,
    /// Worth a look.
    Warn,
    /// Of less weight.
    Faint,
    /// Like the rest.
    Plain,
}

impl Out {
    /// Looks at the terminal and NO_COLOR.
    pub fn new(json: bool) -> Self {
        let terminal = io::stdout().is_terminal();
        Self {
            json,
            colour: terminal && !json && quorate_telemetry::log::wants_colours(),
            terminal,
        }
    }

    /// Whether the output is an interactive terminal, on which progress may be shown.
    pub fn is_live(self) -> bool {
        self.terminal && !self.json && io::stderr().is_terminal() && !Section::is_open()
    }

    /// The account that this output is about, while a command reads each of several accounts.
    pub fn section_account(self) -> Option<String> {
        Section::with_open(|section| section.account.clone())
    }

    /// Whether `--json` was given.
    pub fn is_json(self) -> bool {
        self.json
    }

    /// Prints one human-readable line. Does nothing with `--json`.
    pub fn line(self, text: impl Display) {
        if !self.json {
            write_out(&format!("{text}\n"));
        }
    }

    /// Prints one JSON document on one line. Does nothing without `--json`.
    pub fn json(self, value: &Value) {
        if self.json && !hold_back(value) {
            write_out(&format!("{value}\n"));
        }
    }

    /// Prints one indented JSON document. Does nothing without `--json`.
    pub fn json_pretty(self, value: &Value) {
        if self.json && !hold_back(value) {
            write_out(&format!("{value:#}\n"));
        }
    }

    /// Prints one entry of a stream. `account` is given if several accounts share the stream.
    pub fn stream_entry(self, account: Option<&str>, mut line: String, mut json: Value) {
        if let Some(account) = account {
            line = format!("{account}  {line}");
            json["account"] = account.into();
        }
        self.line(line);
        self.json(&json);
    }

    /// Prints raw text, with or without `--json`.
    pub fn raw(self, text: &str) {
        write_out(text);
    }

    /// A remark beside the answer, on standard error, so that pipes stay clean.
    pub fn note(self, text: impl Display) {
        if Section::with_open(|section| section.notes.push(text.to_string())).is_none() {
            quorate_telemetry::log::write(&format!("{text}\n"));
        }
    }

    /// The failure, on standard error.
    pub fn failure(self, failure: &Failure) {
        if self.json {
            self.note(serde_json::json!({ "error": failure.to_json() }));
            return;
        }
        let red = io::stderr().is_terminal() && self.colour;
        let label = if red {
            format!("\x1b[1;31m{}:\x1b[0m", failure.label())
        } else {
            format!("{}:", failure.label())
        };
        self.note(format!("{label} {failure}"));
        if let Some(hint) = failure.advice() {
            self.note(format!("  try: {hint}"));
        }
    }

    /// Text in a colour, if colours are wanted.
    pub fn paint(self, tone: Tone, text: impl Display) -> String {
        let code = match tone {
            _ if !self.colour => return text.to_string(),
            Tone::Plain => return text.to_string(),
            Tone::Good => "32",
            Tone::Bad => "31",
            Tone::Warn => "33",
            Tone::Faint => "2",
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }

    /// Text in bold, if colours are wanted.
    pub fn bold(self, text: impl Display) -> String {
        if self.colour {
            format!("\x1b[1m{text}\x1b[0m")
        } else {
            text.to_string()
        }
    }

    /// A table with these headings, or without any.
    pub fn table(self, headings: &[&str]) -> Table {
        let mut table = Table::new();
        table
            .load_style(presets::UTF8_FULL_CONDENSED)
            .set_content_arrangement(ContentArrangement::Dynamic);
        if !headings.is_empty() {
            let cells = headings
                .iter()
                .map(|heading| self.cell(Tone::Faint, heading));
            table.set_header(cells);
        }
        if self.colour {
            table.enforce_styling();
        } else if !self.terminal {
            table.force_no_tty();
        }
        if table.width().is_some_and(|width| width < NARROW) {
            table.set_width(USUAL_WIDTH);
        }
        table
    }

    /// A table of names and texts, one pair a row. Long texts are wrapped.
    pub fn pairs<'a>(self, rows: impl IntoIterator<Item = (&'a str, Tone, String)>) -> Table {
        let mut table = self.table(&[]);
        for (name, tone, text) in rows {
            table.add_row([self.cell(Tone::Faint, name), self.cell(tone, text)]);
        }
        wrap(&mut table);
        table
    }

    /// A table's cell in a colour.
    pub fn cell(self, tone: Tone, text: impl Display) -> Cell {
        let cell = Cell::new(text);
        match tone {
            // Without this check, the table would print reset codes even when colours are off.
            _ if !self.colour => cell,
            Tone::Good => cell.fg(Color::Green),
            Tone::Bad => cell.fg(Color::Red),
            Tone::Warn => cell.fg(Color::Yellow),
            Tone::Faint => cell.fg(Color::DarkGrey),
            Tone::Plain => cell,
        }
    }
}

/// Wraps a table of long texts where no terminal says how wide it may be.
pub fn wrap(table: &mut Table) {
    if table.width().is_none() {
        table.set_width(USUAL_WIDTH);
    }
}

/// Why standard output could not be written. Nothing more is written to it after that.
static BROKEN: OnceLock<io::Error> = OnceLock::new();

/// Standard output carries a file, so everything else goes to standard error.
static TAKEN: AtomicBool = AtomicBool::new(false);

/// Gives the JSON to the open section, and returns whether there is one.
fn hold_back(value: &Value) -> bool {
    Section::with_open(|section| section.json = Some(value.clone())).is_some()
}

fn write_out(text: &str) {
    if Section::with_open(|section| section.text.push_str(text)).is_some() {
        return;
    }
    match TAKEN.load(Ordering::Relaxed) {
        true => quorate_telemetry::log::write(text),
        false => write_bytes(text.as_bytes()),
    }
}

/// A failure does not end the command, because it may be halfway through a vote.
fn write_bytes(bytes: &[u8]) {
    let mut stdout = io::stdout().lock();
    if !is_closed()
        && let Err(error) = stdout.write_all(bytes).and_then(|()| stdout.flush())
    {
        let _ = BROKEN.set(error);
    }
}

/// Writes a file to standard output, as `-o -` asks.
pub fn write_file(bytes: &[u8]) {
    TAKEN.store(true, Ordering::Relaxed);
    write_bytes(bytes);
}

/// Whether standard output takes nothing more. A command that only prints can then end.
pub fn is_closed() -> bool {
    BROKEN.get().is_some()
}

/// Fails if output was lost. A pipe's reader that has gone away, such as `head`, has lost none.
pub fn all_written() -> Result<(), Failure> {
    match BROKEN
        .get()
        .filter(|error| error.kind() != io::ErrorKind::BrokenPipe)
    {
        None => Ok(()),
        Some(error) => Err(Failure::failed(format!(
            "the command has done its work, but its output could not be written: {error}"
        ))
        .hint("check where the output goes. If this was a vote, repeating the same vote is safe")),
    }
}

/// Says which members keep the cluster from using this node's newest protocol version.
pub fn held_back(info: &quorate_wire::v1::InfoResponse) -> Option<String> {
    (!info.holding_back.is_empty()).then(|| {
        format!(
            "the cluster uses protocol {} until these members have started a node that supports \
             protocol {}: {}",
            info.protocol,
            info.protocol_max,
            info.holding_back.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_without_colours_gets_no_codes() {
        let out = |colour| Out {
            json: false,
            colour,
            terminal: true,
        };
        for colour in [false, true] {
            let mut table = out(colour).table(&["state"]);
            table.enforce_styling();
            table.add_row([out(colour).cell(Tone::Good, "CONFIRMED")]);
            assert_eq!(table.to_string().contains('\x1b'), colour);
        }
    }
}
