//! Reads procedures from the manual, so that a page that drifts from the product fails the test.

/// The text of a page from a heading up to `end`, without line continuations.
#[track_caller]
pub(super) fn section(page: &str, heading: &str, end: &str) -> String {
    let path = format!("{}/../../../docs/{page}", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(path).expect(page);
    let (_, rest) = text.split_once(&format!("# {heading}\n")).expect(heading);
    rest.split(end).next().expect("a part").replace("\\\n", "")
}

/// The lines of all `sh` and `console` blocks, and whether each is from a `console` block.
pub(super) fn block_lines(text: &str) -> Vec<(bool, String)> {
    let blocks = text
        .split("```")
        .skip(1)
        .step_by(2)
        .filter_map(|it| it.trim().split_once('\n'));
    blocks
        .filter(|(kind, _)| ["sh", "console"].contains(kind))
        .flat_map(|(kind, block)| block.lines().map(move |it| (kind == "console", plain(it))))
        .collect()
}

fn plain(line: &str) -> String {
    Vec::from_iter(line.split_whitespace()).join(" ")
}

/// Whether the output has a line that the manual shows, in which `…` stands for any text.
pub(super) fn shows(output: &str, shown: &str) -> bool {
    let pattern = format!("\n{shown}\n");
    output.lines().any(|line| {
        let line = format!("\n{}\n", plain(line));
        let rest = pattern
            .split('…')
            .try_fold(&*line, |rest, part| Some(rest.split_once(part)?.1));
        rest.is_some()
    })
}

/// A procedure. Each step is a line `WHO# COMMAND`, followed by lines that the command must print.
#[derive(Clone, Debug)]
pub(super) struct Steps(pub(super) Vec<String>);

impl Steps {
    /// The commands under one heading.
    #[track_caller]
    pub(super) fn under(page: &str, heading: &str) -> Self {
        Self::of(&section(page, heading, "\n##"))
    }

    /// A command without a prompt is for `each` trustee.
    #[track_caller]
    pub(super) fn of(text: &str) -> Self {
        let mut steps = Vec::<String>::new();
        for (is_console, line) in block_lines(text) {
            let has_prompt = line.split_once("# ").is_some_and(|it| !it.0.contains(' '));
            match steps.last_mut() {
                Some(step) if step.contains("; do") && !step.ends_with("done") => {
                    *step += if step.ends_with("; do") { " " } else { "; " };
                    *step += &line;
                }
                _ if has_prompt => steps.push(line),
                Some(step) if is_console => *step += &format!("\n{line}"),
                _ => steps.push(format!("each# {line}")),
            }
        }
        assert!(!steps.is_empty(), "there is no command in {text}");
        Self(steps)
    }

    #[track_caller]
    fn position(&self, words: &str) -> usize {
        let found = self.0.iter().position(|it| it.contains(words));
        found.unwrap_or_else(|| panic!("the manual no longer says `{words}` in {self:#?}"))
    }

    /// Replaces a name or a value of the manual's example, as a reader would.
    #[track_caller]
    pub(super) fn with(self, example: &str, own: &str) -> Self {
        self.position(example);
        Self(self.0.iter().map(|it| it.replace(example, own)).collect())
    }

    /// Adds flags to every command that has these words.
    #[track_caller]
    pub(super) fn adding(mut self, words: &str, flags: &str) -> Self {
        self.position(words);
        for step in self.0.iter_mut().filter(|it| it.contains(words)) {
            step.insert_str(step.find('\n').unwrap_or(step.len()), &format!(" {flags}"));
        }
        self
    }

    /// Takes out the steps up to and including the first that has these words.
    #[track_caller]
    pub(super) fn through(&mut self, words: &str) -> Self {
        let last = self.position(words);
        Self(self.0.drain(..=last).collect())
    }

    /// The steps after the first that has these words.
    #[track_caller]
    pub(super) fn after(mut self, words: &str) -> Self {
        self.through(words);
        self
    }

    /// Drops the output of an example that has another chain or other amounts.
    pub(super) fn without_output(self) -> Self {
        let commands = self.0.iter().filter_map(|it| it.lines().next());
        Self(commands.map(str::to_owned).collect())
    }
}
