//! Copies of the data directories that are started beside the running cluster.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use highwater_kit::cluster::Cluster;
use highwater_tests::data_files::copy_folder;

use super::naming::Named;
use super::stage::{PATIENCE, Stage, Suffered};

/// "Try a backup": first without `fork`, which must end each copy, and then with it.
pub(super) fn started(stage: &mut Stage) -> Result<Suffered> {
    let folder = tempfile::tempdir_in(stage.folder())?;
    let all = Vec::from_iter(stage.brokers());
    let mut copies = Cluster::of_each(*stage.brokers().end(), |broker| {
        let setup = stage.cluster.broker(broker).setup().clone();
        let setup = setup.set("server.kafka.address", "\"127.0.0.1:0\"");
        setup.data_dir(folder.path().join(broker.to_string()))
    })?;
    stage.kill_all(&all)?;
    for broker in stage.brokers() {
        let original = stage.cluster.broker(broker).data_dir();
        copy_folder(original, copies.broker(broker).data_dir())?;
    }
    stage.start_all(&all)?;
    stage.until_well()?;

    for broker in stage.brokers() {
        copies.spawn(broker)?;
    }
    for broker in stage.brokers() {
        let ended = copies.change(broker, |copy| copy.wait_exit(PATIENCE))?;
        let log = copies.broker(broker).log();
        ensure!(
            ended.code() == Some(1) && log.contains("is already running"),
            "the copy of broker {broker} ended with {ended}:\n{log}"
        );
    }

    let mut fork = vec!["fork"];
    for broker in stage.brokers() {
        let data_dir = copies.broker(broker).data_dir().to_str();
        fork.extend(["--data-dir", data_dir.context("a path in UTF-8")?]);
    }
    let forked = copies.broker(1).run(&fork)?;
    ensure!(forked.status.success(), "fork: {}", forked.stderr);
    for broker in stage.brokers() {
        copies.spawn(broker)?;
    }
    for broker in stage.brokers() {
        let is_ready = copies.change(broker, |copy| copy.is_ready_within(PATIENCE))?;
        ensure!(is_ready, "the fork of broker {broker} is not ready in time");
    }
    let restarted = stage.any_broker();
    let back_since = Instant::now();
    stage.cluster.kill(restarted)?;
    stage.start(restarted)?;
    let findings = stage.until_healthy()?;
    ensure!(
        findings.is_none(),
        "beside its fork, a broker was {findings:?}"
    );
    Ok(Suffered {
        what: format!("refused, then forked; broker {restarted} restarted beside them"),
        named: Named::Nothing,
        back_since,
    })
}
