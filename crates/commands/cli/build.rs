//! Links jemalloc's settings into the programs. Rust could export them only with unsafe code, and
//! `cargo install --git` would ignore them in `.cargo/config.toml`.

fn main() {
    const SETTINGS: &str = "src/malloc_conf.c";
    println!("cargo:rerun-if-changed={SETTINGS}");
    if std::env::var_os("CARGO_FEATURE_JEMALLOC").is_some() {
        // The linker would take nothing from an archive, because jemalloc has a weak default.
        for object in cc::Build::new().file(SETTINGS).compile_intermediates() {
            println!("cargo:rustc-link-arg-bins={}", object.display());
        }
    }
}
