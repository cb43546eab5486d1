//! Regenerates the seed inputs of the fuzzer's corpus. Inputs that the fuzzer added are kept. Run
//! it with `cargo run -p quorate-fuzzed --example seeds`.

use std::path::Path;

fn main() -> std::io::Result<()> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../corpus");
    for (target, name, bytes) in quorate_fuzzed::seeds() {
        let dir = corpus.join(target);
        std::fs::create_dir_all(&dir)?;
        std::fs::write(dir.join(name), bytes)?;
    }
    Ok(())
}
