//! Reports which tests passed, which failed and which were left out.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use crate::list::{Kind, Test};
use crate::schedule::Ended;

/// Returns one row for each test, with the slowest first.
pub(crate) fn table(ended: &[Ended], left_out: &[Test]) -> String {
    let mut ended = Vec::from_iter(ended);
    ended.sort_by_key(|it| Reverse(it.wall));
    let mut table = "seconds\tCPU seconds\tresult\ttest\n".to_owned();
    for it in ended {
        let (wall, cpu) = (it.wall.as_secs_f32(), it.cpu.as_secs_f32());
        table += &format!("{wall:.2}\t{cpu:.2}\t{}\t{}\n", it.result(), it.name);
    }
    for it in left_out {
        table += &format!("\t\tleft out\t{}\n", it.name);
    }
    table
}

pub(crate) fn summarise(ended: &[Ended], left_out: &[Test], took: Duration, table: Option<&Path>) {
    let failed = ended
        .iter()
        .filter_map(|it| Some((&it.name, it.failure.as_ref()?)));
    let failed = BTreeMap::from_iter(failed);
    for (name, output) in &failed {
        println!("\n--- The output of {name}\n{output}");
    }
    println!("\nThe tests took {} s.", took.as_secs());
    if let Some(table) = table {
        println!("{} lists each test with its time.", table.display());
    }
    let mut groups = BTreeMap::<_, BTreeMap<_, usize>>::new();
    for test in left_out {
        let (group, name) = match &test.kind {
            Kind::Plain => ("need no outside program", "make test".into()),
            Kind::Needs(program) => (
                "need an outside program (`make test-all` runs them)",
                program.clone(),
            ),
            Kind::Long(target) => (
                "are long, and have their own commands",
                format!("make {target}"),
            ),
        };
        *groups.entry(group).or_default().entry(name).or_default() += 1;
    }
    for (group, counts) in groups {
        let counts = Vec::from_iter(
            counts
                .iter()
                .map(|(name, count)| format!("{name} ({count})")),
        );
        println!("This run left out the tests that {group}:");
        counts
            .chunks(4)
            .for_each(|it| println!("  {}", it.join(", ")));
    }
    if !failed.is_empty() {
        println!("These tests failed. Add ONLY=NAME to the make command to repeat one:");
        failed.keys().for_each(|name| println!("  {name}"));
    }
    let passed: usize = ended.iter().map(|it| it.passed).sum();
    let (failed, skipped) = (failed.len(), left_out.len());
    println!("{passed} passed, {failed} failed, {skipped} skipped");
}
