//! Runs the private chains of `tools/cosmos` and `tools/solana` for tests.

use std::fs::File;
use std::path::Path;
use std::process::Child;

use super::anvil::LAST_WORDS;
use super::ground::{Ground, find_tool};
use super::ports::free_port;
use crate::devnet::Devnet;

/// A running node, which makes blocks by itself.
pub struct DevnetNode {
    /// Its client.
    pub chain: Devnet,
    child: Child,
    _ground: Ground,
}

impl DevnetNode {
    /// Starts a node with this time between blocks and these further flags. `kind` is a variant of
    /// [`Devnet`].
    pub fn start(kind: fn(u16) -> Devnet, block_ms: u64, more: &str) -> Self {
        let chain = kind(free_port());
        let name = if matches!(chain, Devnet::Cosmos(_)) {
            "cosmos"
        } else {
            "solana"
        };
        let binary = find_tool(&format!("{name}-node"));
        let binary =
            binary.unwrap_or_else(|| panic!("this test needs a chain: run tools/setup {name}"));
        let ground = Ground::new(name, &[], LAST_WORDS).expect("a directory for the node");
        let (path, flags) = (ground.path().join("log"), chain.flags(block_ms));
        let mut command = ground.command(Path::new("sh"));
        command.args([
            "-c",
            &format!(r#"echo $$ >pid && exec "$0" {flags} home {more} 2>&1"#),
        ]);
        let child = command
            .arg(binary)
            .stdout(File::create(&path).expect("a log file"))
            .spawn()
            .expect("sh starts");
        let node = Self {
            chain,
            child,
            _ground: ground,
        };
        chain.target().expect("the node answers");
        node
    }
}

impl Drop for DevnetNode {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
