//! Golden scripts of a coordinator, and runs of chance.

mod chance;
mod room;
mod stage;

use std::path::Path;

use self::stage::Coordinator;

#[test]
fn every_script_ends_as_written() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/testscripts");
    highwater_testscript::run_all::<Coordinator>(&folder);
}
