//! Records runs of the real engines as a TLA+ module, which `spec/Trace.tla` checks against the
//! specification.
//!
//! `traces COUNT` prints the golden scripts, and the first COUNT small schedules of each family on
//! each chain, plus a third as many in which ids are given up for good. None of the simulator's
//! invariants runs here, so that only TLC judges the runs.

mod entries;
mod module;
mod recorder;
mod terms;

use std::cell::RefCell;
use std::sync::Arc;

use quorate_sim::golden;
use quorate_sim::hunt::Runner;
use quorate_sim::plan::draw::{self, Family};
use quorate_sim::plan::guards::GuardAct;
use quorate_sim::plan::{Act, ChainKind, Plan};
use quorate_sim::world::World;
use quorate_sim::world::happening::{Happening, Invariant, Sort};

use module::Module;
use recorder::Recorder;

type Fallible<T> = Result<T, Box<dyn std::error::Error>>;

thread_local! {
    /// A runner creates and drops its invariants itself, so the recording is kept outside them.
    static RECORDING: RefCell<(Recorder, Module)> = RefCell::default();
}

struct Tap;

impl Invariant for Tap {
    fn name(&self) -> &'static str {
        "traces"
    }

    fn watches(&self) -> &'static [Sort] {
        Sort::ALL
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        RECORDING
            .with_borrow_mut(|(recorder, module)| recorder.record(world, what, module))
            .map_err(|error| error.to_string())
    }
}

/// Whether the specification has all that happens in a schedule. `Trace.tla` has no pauses.
fn is_modelled(plan: &Plan) -> bool {
    let is_known = |act: &Act| match act {
        Act::Guard { act, .. } => matches!(
            act,
            GuardAct::GiveUpForGood(_) | GuardAct::Overrule(_) | GuardAct::Answer { .. }
        ),
        Act::Account(_) | Act::Staff { .. } => false,
        _ => true,
    };
    plan.is_latest && plan.steps.iter().all(|step| is_known(&step.act))
}

/// Whether an operator gives an id up for good.
fn gives_up(plan: &Plan) -> bool {
    plan.steps.iter().any(|step| {
        matches!(
            step.act,
            Act::Guard {
                act: GuardAct::GiveUpForGood(_),
                ..
            }
        )
    })
}

fn plans(count: usize) -> Fallible<Vec<(String, Plan)>> {
    let mut plans = Vec::new();
    for script in golden::scripts() {
        // The specification describes the latest protocol only.
        let plan = Plan {
            is_latest: true,
            ..script.plan()?
        };
        if !plan.chain.has_attempts() {
            plans.push((format!("--scenario {}", script.name), plan));
        }
    }
    // The specification does not model how the log is ordered, and `Trace.tla` has no attempts.
    let families = Family::ALL
        .iter()
        .filter(|it| **it != Family::Pbft && it.chain().is_none());
    for (family, first) in families.zip((1..).step_by(1_000)) {
        for chain in [ChainKind::Ledger, ChainKind::Safe] {
            // The length of a trace grows with the square of the number of nodes.
            let fits = |seed: &u64| {
                draw::chain(*seed, *family) == chain && (3..=5).contains(&draw::nodes(*seed))
            };
            for (with_give_ups, count) in [(false, count), (true, count.div_ceil(3))] {
                let drawn = (first..)
                    .filter(fits)
                    .map(|seed| draw::of_family(seed, *family));
                let chosen = drawn.filter(|it| is_modelled(it) && gives_up(it) == with_give_ups);
                for plan in chosen.take(count) {
                    let name = format!("--scenario {} --seed {}", family.name(), plan.seed);
                    plans.push((name, plan));
                }
            }
        }
    }
    Ok(plans)
}

fn main() -> Fallible<()> {
    let count = std::env::args().nth(1).and_then(|it| it.parse().ok());
    let mut runner = Runner::watched_by(|| vec![Box::new(Tap)]);
    for (name, plan) in plans(count.ok_or("usage: traces COUNT")?)? {
        if let Some(failure) = runner.run(&Arc::new(plan)).failure {
            return Err(
                format!("the run `{name}` could not be recorded: {}", failure.detail).into(),
            );
        }
        RECORDING.with_borrow_mut(|(recorder, module)| {
            module.end_run(&name, &std::mem::take(recorder).cluster());
        });
    }
    RECORDING.with_borrow(|(_, module)| print!("{module}"));
    Ok(())
}
