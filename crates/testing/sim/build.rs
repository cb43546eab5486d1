//! Generates the list of golden scripts, so that the library can embed all of them.

use std::path::Path;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let folder = Path::new(&env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default()).join("golden");
    println!("cargo::rerun-if-changed=golden");
    println!("cargo::rerun-if-changed=build.rs");
    let mut paths = Vec::new();
    for file in fs::read_dir(&folder)? {
        paths.push(file?.path());
    }
    paths.retain(|path| path.extension().is_some_and(|end| end == "txt"));
    paths.sort();
    let mut list = String::from("&[\n");
    for path in paths {
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        // Do not write an absolute path, because the checkout may move without a rebuild.
        let text = format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/golden/{name}.txt\")");
        list += &format!("    ({name:?}, include_str!({text})),\n");
    }
    list += "]\n";
    let out = env::var_os("OUT_DIR").unwrap_or_default();
    fs::write(Path::new(&out).join("golden.rs"), list)
}
