//! Golden scripts of a coordinator, and runs of chance.

mod chance;
mod classic;
mod room;
mod share;
mod stage;
mod stored;
mod transactions;

use std::path::Path;

pub(crate) use self::stage::Coordinator;

#[test]
fn every_script_ends_as_written() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/testscripts");
    highwater_testscript::run_all::<Coordinator>(&folder);
}

#[test]
fn every_script_of_classic_groups_ends_as_written() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/classic/testscripts");
    highwater_testscript::run_all::<classic::ClassicStage>(&folder);
}

#[test]
fn every_script_of_share_groups_ends_as_written() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/share/testscripts");
    highwater_testscript::run_all::<share::ShareStage>(&folder);
}

#[test]
fn every_script_of_transactions_ends_as_written() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/transaction/testscripts");
    highwater_testscript::run_all::<transactions::TransactionStage>(&folder);
}
