//! Finds the `quorate` commands in the string literals of Rust source.

use std::path::{Path, PathBuf};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// How the texts begin that only look like commands. They are hashed or stored, and cannot change.
const NOT_ADVICE: [&str; 3] = [
    "quorate setup fingerprint v1",
    "quorate dev --seed, 2026",
    "`quorate restore`",
];

/// A command as the source has it.
#[derive(Debug)]
pub(super) struct Quoted {
    pub(super) line: String,
    pub(super) form: Form,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// It is the template of a `command!`.
    Template { names_account: bool },
    /// It is constant text in a message.
    Message,
    /// It is in a text that is the same for every trustee, such as the examples of `--help`.
    Example,
}

/// The Rust files below a folder that are compiled into a program.
pub(super) fn product_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_string_lossy();
        // The module `older_nodes` reads commands in the sentences of older nodes, and prints none.
        if name.ends_with("tests") || name == "examples" || name == "older_nodes" {
            continue;
        }
        if path.is_dir() {
            files.extend(product_files(&path));
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            files.push(path);
        }
    }
    files.sort();
    files
}

/// Reads source files. It needs the names of the subcommands to find a command without backticks.
pub(super) struct Scanner {
    pub(super) subcommands: Vec<String>,
}

impl Scanner {
    pub(super) fn scan(&self, source: &str) -> Vec<Quoted> {
        self.in_tokens(source.parse().unwrap(), Form::Message)
    }

    fn in_tokens(&self, tokens: TokenStream, outer: Form) -> Vec<Quoted> {
        use TokenTree::{Group, Ident, Punct};

        let tokens = Vec::from_iter(tokens);
        let mut rest = tokens.as_slice();
        let mut found = Vec::new();
        let mut form = outer;
        loop {
            rest = match rest {
                [] => return found,
                [Ident(name), Punct(sign), Group(arguments), after @ ..]
                    if name == "command" && sign.as_char() == '!' =>
                {
                    found.extend(template(arguments.stream()));
                    after
                }
                [Ident(name), Punct(sign), _, after @ ..]
                    if name == "doc" && sign.as_char() == '=' =>
                {
                    after
                }
                [Group(attribute), after @ ..] if marks_a_test(attribute) => {
                    let end = after.iter().position(ends_an_item);
                    end.map_or(&[][..], |end| &after[end + 1..])
                }
                [token, after @ ..] => {
                    match token {
                        Group(group) => found.extend(self.in_tokens(group.stream(), form)),
                        Ident(name) if name.to_string().contains("EXAMPLES") => {
                            form = Form::Example;
                        }
                        Punct(sign) if sign.as_char() == ';' => form = outer,
                        _ => {}
                    }
                    if let Some(text) = string_of(token) {
                        found.extend(self.in_text(&text, form));
                    }
                    after
                }
            };
        }
    }

    fn in_text(&self, text: &str, form: Form) -> Vec<Quoted> {
        if NOT_ADVICE.iter().any(|start| text.starts_with(start)) {
            return Vec::new();
        }
        let is_help = text.contains("Examples:\n") || text.contains("Example:\n");
        let form = if is_help { Form::Example } else { form };
        // A backslash continues a command on the next line.
        let text = Vec::from_iter(text.split("\\\n").map(str::trim)).join(" ");
        let mut found = Vec::new();
        for (start, program) in text.match_indices("quorate ") {
            let rest = &text[start..];
            let next_word = rest[program.len()..].split_whitespace().next();
            let is_command = next_word.is_some_and(|word| {
                word.starts_with("--") || self.subcommands.iter().any(|name| name == word)
            });
            let line = match text[..start].chars().next_back() {
                Some('`') => before_any(rest, &["`"]),
                // Two spaces separate an example from its explanation.
                None | Some(' ' | '\n') if is_command => before_any(rest, &["\n", "  ", "`"]),
                _ => continue,
            };
            let line = before_any(line, &[" | ", " > ", " >> ", " < ", " &", " || "]);
            found.push(Quoted {
                line: line.to_owned(),
                form,
            });
        }
        found
    }
}

fn template(arguments: TokenStream) -> Option<Quoted> {
    let arguments = Vec::from_iter(arguments);
    let names_account = matches!(arguments.first(), Some(TokenTree::Ident(word)) if word == "on");
    Some(Quoted {
        line: arguments.iter().find_map(string_of)?,
        form: Form::Template { names_account },
    })
}

fn string_of(token: &TokenTree) -> Option<String> {
    let TokenTree::Literal(literal) = token else {
        return None;
    };
    match syn::Lit::new(literal.clone()) {
        syn::Lit::Str(text) => Some(text.value()),
        _ => None,
    }
}

fn marks_a_test(attribute: &proc_macro2::Group) -> bool {
    attribute.delimiter() == Delimiter::Bracket && attribute.stream().to_string() == "cfg (test)"
}

fn ends_an_item(token: &TokenTree) -> bool {
    match token {
        TokenTree::Group(body) => body.delimiter() == Delimiter::Brace,
        TokenTree::Punct(sign) => sign.as_char() == ';',
        _ => false,
    }
}

fn before_any<'a>(text: &'a str, ends: &[&str]) -> &'a str {
    let end = ends.iter().filter_map(|end| text.find(end)).min();
    &text[..end.unwrap_or(text.len())]
}
