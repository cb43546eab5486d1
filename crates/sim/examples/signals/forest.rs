//! A seeded isolation forest (Liu, Ting and Zhou, 2008), with the paper's 100 trees of 256 samples.
//! It exists only to be compared with the plain statistics.

use fastrand::Rng;

const SAMPLES: usize = 256;

enum Tree {
    Leaf(usize),
    Split(usize, f64, Box<[Tree; 2]>),
}

pub(crate) struct Forest(Vec<Tree>);

/// The expected depth of a point among so many.
fn expected(count: usize) -> f64 {
    (2..=count).map(|it| 2.0 / it as f64).sum()
}

fn grow(rng: &mut Rng, rows: Vec<&Vec<f64>>, depth: u32) -> Tree {
    let range = |at: usize| {
        rows.iter()
            .fold((at, f64::MAX, f64::MIN), |(_, low, high), it| {
                (at, low.min(it[at]), high.max(it[at]))
            })
    };
    let ranges = (0..rows.first().map_or(0, |it| it.len())).map(range);
    let ranges: Vec<_> = ranges
        .filter(|(_, low, high)| low < high && depth < SAMPLES.ilog2())
        .collect();
    let Some((at, low, high)) = rng.choice(ranges) else {
        return Tree::Leaf(rows.len());
    };
    let cut = low + rng.f64() * (high - low);
    let (above, below) = rows.into_iter().partition(|it| it[at] > cut);
    Tree::Split(
        at,
        cut,
        Box::new([below, above].map(|it| grow(rng, it, depth + 1))),
    )
}

fn depth(tree: &Tree, row: &[f64]) -> f64 {
    match tree {
        Tree::Leaf(count) => expected(*count),
        Tree::Split(at, cut, sides) => 1.0 + depth(&sides[usize::from(row[*at] > *cut)], row),
    }
}

impl Forest {
    pub(crate) fn of(rows: &[&Vec<f64>]) -> Self {
        let mut rng = Rng::with_seed(1);
        let trees = (0..100).map(|_| {
            let sample = rng.choose_multiple(rows.iter().copied(), SAMPLES);
            grow(&mut rng, sample, 0)
        });
        Self(trees.collect())
    }

    /// From 0 to 1. A higher score is more unusual.
    pub(crate) fn score(&self, row: &[f64]) -> f64 {
        let mean = self.0.iter().map(|tree| depth(tree, row)).sum::<f64>() / self.0.len() as f64;
        (-mean / expected(SAMPLES)).exp2()
    }
}
