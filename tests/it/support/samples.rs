//! Nodes that start on the samples of stored formats.

use std::process::Command;

use super::Cluster;

impl Cluster {
    /// Starts a single node on the folder `data` of the archive `tests/data/NAME.tar.gz`.
    pub fn start_on_sample(name: &str) -> Cluster {
        let archive = format!("{}/tests/data/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
        Cluster::start_on(&format!("sample-{name}"), 1, |dir| {
            let unpacked = Command::new("sh")
                .args(["-c", "tar -xzf \"$0\" && mv data \"$1\"", &archive])
                .arg(dir)
                .current_dir(dir.parent().unwrap())
                .status();
            assert!(unpacked.unwrap().success(), "{archive}");
        })
    }
}
