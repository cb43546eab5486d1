//! Writes the conformance vectors that `proto/vectors/README.md` describes.
//!
//! `vectors DIR` writes the fixed cases, and fails if Rust's verdict on one is not the intended one.
//! `vectors DIR SEED` writes 10,000 mutated proofs, 1,000 random calls and 1,000 mutated values
//! each of Bitcoin and Solana, with Rust's verdicts.

mod attempts;
mod batches;
mod bitcoin;
mod calls;
mod case;
mod cluster;
mod cosmos;
mod mutations;
mod proofs;
mod rules;
mod signatures;
mod solana;

use std::path::Path;

use anyhow::{Result, bail};
use fastrand::Rng;
use serde_json::Value;

fn main() -> Result<()> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let fixed = [
        proofs::cases(),
        rules::cases(),
        signatures::cases(),
        rules::assets(),
        rules::protocols(),
        rules::foreign(),
        bitcoin::cases(),
        cosmos::cases(),
        solana::cases(),
        batches::cases(),
        batches::adoptions(),
    ]
    .concat();
    let (dir, proofs, calls, bitcoin, solana) = match args.as_slice() {
        [dir] => (
            dir,
            fixed,
            calls::fixed(),
            bitcoin::fixed_values(),
            solana::fixed_values(),
        ),
        [dir, seed] => {
            let mut rng = Rng::with_seed(seed.parse()?);
            (
                dir,
                mutations::cases(&fixed, &mut rng, 10_000),
                calls::random(&mut rng, 1_000),
                mutations::bitcoin_values(&mut rng, 1_000),
                mutations::solana_values(&mut rng, 1_000),
            )
        }
        _ => bail!("usage: vectors DIR [SEED]"),
    };
    std::fs::create_dir_all(dir)?;
    let proofs: Vec<_> = proofs.iter().map(case::Case::to_json).collect();
    write(&Path::new(dir).join("proofs.json"), &proofs)?;
    write(
        &Path::new(dir).join("bitcoin_values.json"),
        &bitcoin::readings(&bitcoin),
    )?;
    write(
        &Path::new(dir).join("solana_values.json"),
        &solana::readings(&solana),
    )?;
    write(&Path::new(dir).join("calls.json"), &calls)
}

/// Writes one case on each line, so that a diff shows which cases have changed.
fn write(path: &Path, cases: &[Value]) -> Result<()> {
    let lines: Vec<_> = cases.iter().map(Value::to_string).collect();
    println!("{}: {} cases", path.display(), cases.len());
    Ok(std::fs::write(
        path,
        format!("[\n{}\n]\n", lines.join(",\n")),
    )?)
}
