//! The golden scripts are example schedules, stored with their expected traces (stories). Each file
//! holds a plan, a line `---`, and the story.

use crate::plan::Plan;
use crate::plan::text::PlanTextError;

/// What is between a plan and its story.
pub const CUT: &str = "---\n";

const FILES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/golden.rs"));

/// A golden script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Script {
    /// Its name: that of its file.
    pub name: &'static str,
    text: &'static str,
}

/// All of them, in order of their names.
pub fn scripts() -> impl Iterator<Item = Script> {
    let files = FILES.iter();
    files.map(|&(name, text)| Script { name, text })
}

impl Script {
    /// The script's description, taken from its opening comment.
    pub fn about(&self) -> String {
        let lines = self.text.lines();
        let comment = lines.map_while(|line| line.strip_prefix('#'));
        let words: Vec<_> = comment.map(str::trim).collect();
        words.join(" ")
    }

    /// Its plan.
    ///
    /// # Errors
    /// When the text is not a valid plan. The tests check that this never happens.
    pub fn plan(&self) -> Result<Plan, PlanTextError> {
        plan_of(self.text)
    }

    /// The story that it gives.
    pub fn story(&self) -> &'static str {
        self.text.split_once(CUT).map_or("", |(_, story)| story)
    }
}

/// The plan in a script's text, whether or not a story follows it.
///
/// # Errors
/// When the text is not a valid plan.
pub fn plan_of(text: &str) -> Result<Plan, PlanTextError> {
    text.split_once(CUT).map_or(text, |(plan, _)| plan).parse()
}
