//! Tunes the anomaly signals on one set of simulator seeds, and measures them on another.
//! `make bench ONLY=signals` runs this.

mod scene;

use std::ops::Range;

use quorate_engine::signals::{Habits, PAYMENT_SIGNALS, Shift};

use crate::scene::{LIES, MEASURED, Subject, THEFTS};

const TUNING: Range<u64> = 0..100;
const MEASURING: Range<u64> = 1_000..1_200;

/// A threshold is tuned to the lowest value with at most so many false alarms in 1,000 ballots.
const FALSE_ALARMS: f64 = 2.0;

/// The subjects of some runs, and the thousands of ballots in those runs.
struct Set(Vec<Subject>, f64);

fn simulate(seeds: Range<u64>) -> [Set; 2] {
    eprintln!("simulating the seeds {seeds:?}");
    let thousands = (seeds.end - seeds.start) as f64 * MEASURED as f64 / 1e3;
    let mut sets = [(); 2].map(|()| Set(Vec::new(), thousands));
    for seed in seeds {
        sets.iter_mut()
            .zip(scene::run(seed))
            .for_each(|(set, more)| set.0.extend(more));
    }
    sets
}

impl Set {
    fn of(&self, truth: Option<usize>) -> impl Iterator<Item = &Subject> {
        self.0.iter().filter(move |it| it.truth == truth)
    }

    fn scores(&self, truth: Option<usize>) -> Vec<Vec<f64>> {
        self.of(truth).map(|it| it.scores.clone()).collect()
    }

    /// Each rise of an honest subject's score to the threshold is one false alarm.
    fn false_alarms(&self, honest: &[Vec<f64>], bar: f64) -> f64 {
        let rises = |all: &Vec<f64>| {
            all.split(|it| *it < bar)
                .filter(|it| !it.is_empty())
                .count()
        };
        honest.iter().map(rises).sum::<usize>() as f64 / self.1
    }

    fn tuned(&self) -> f64 {
        let honest = self.scores(None);
        let mut bars = honest.concat();
        bars.sort_by(|a, b| b.total_cmp(a));
        let allowed = bars
            .into_iter()
            .take_while(|bar| self.false_alarms(&honest, *bar) <= FALSE_ALARMS);
        allowed.last().unwrap_or(f64::MAX)
    }
}

fn measure(tuning: &Set, measuring: &Set, bar: f64, kinds: &[(usize, &str)]) {
    println!("  tuning gives a threshold of {:.2}", tuning.tuned());
    let false_alarms = measuring.false_alarms(&measuring.scores(None), bar);
    println!("  threshold {bar:.2}: {false_alarms:.1} false alarms in 1,000 ballots");
    for (kind, what) in kinds {
        let all = measuring.scores(Some(*kind));
        let found = all
            .iter()
            .filter(|it| it.iter().any(|score| *score >= bar))
            .count();
        println!("    {what}: {found} of {} detected", all.len());
    }
}

fn main() {
    let (tuning, [trustees, payments]) = (simulate(TUNING), simulate(MEASURING));
    println!("Trustees (simulated data)");
    measure(
        &tuning[0],
        &trustees,
        Shift::UNUSUAL,
        &(0..).zip(LIES).collect::<Vec<_>>(),
    );
    println!("Amounts (simulated data)");
    measure(&tuning[1], &payments, Habits::UNUSUAL, &[(3, THEFTS[3])]);
    println!("Payments (simulated data)");
    for (kind, signal) in PAYMENT_SIGNALS.iter().enumerate() {
        let shown = |truth| {
            payments
                .of(truth)
                .filter(|it| it.signals.contains(signal))
                .count()
        };
        let (found, all) = (shown(Some(kind)), payments.of(Some(kind)).count());
        let false_alarms = shown(None) as f64 / payments.1;
        println!(
            "  {signal} for {}: {found} of {all} detected, {false_alarms:.1} false alarms in 1,000 ballots",
            THEFTS[kind]
        );
    }
}
