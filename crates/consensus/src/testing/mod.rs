//! Golden scripts for groups of several replicas on simulated disks, and shards with their threads.

mod chaos;
mod cluster;
pub(crate) mod log;
pub(crate) mod machine;
mod threads;

use std::path::Path;

use self::cluster::Cluster;

#[test]
fn every_script_ends_as_written() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/testscripts");
    highwater_testscript::run_all::<Cluster>(&folder);
}
