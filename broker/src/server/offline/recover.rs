//! Recovers a controller whose majority is permanently lost.

use std::sync::Arc;

use clap::Args;
use highwater_consensus::Members;
use highwater_controller::{ControllerLogs, is_controller_log};
use highwater_storage::{NewClusterId, Opened, Part, Store};
use uuid::Uuid;

use super::{Stopped, is_confirmed, open_directory};

/// Options of `recover`.
#[derive(Debug, Args)]
pub(crate) struct Recover {
    #[command(flatten)]
    stopped: Stopped,
    /// Recover the controller from this broker, under a new cluster id; without this flag the
    /// command only shows what would be lost
    #[arg(long, conflicts_with = "follow")]
    accept_loss: bool,
    /// Make this broker join the recovered cluster with this id
    #[arg(long, value_name = "CLUSTER")]
    follow: Option<Uuid>,
    /// Do not ask
    #[arg(long)]
    yes: bool,
}

/// Shows the state that the cluster would recover. If requested and confirmed, the next start
/// performs the recovery.
pub(crate) fn recover(options: &Recover) -> anyhow::Result<()> {
    let config = options.stopped.config()?;
    let fs = Arc::new(open_directory(&config.data_dir)?);
    let opened = Store::open(
        fs,
        Box::new(rand::random::<u64>),
        config.storage.to_storage(),
    )?;
    let Opened {
        store,
        logs,
        identity,
        ..
    } = opened;
    let own = identity.cluster.ok_or_else(|| {
        anyhow::anyhow!("the data directory belongs to no cluster: there is nothing to recover")
    })?;
    let pending = store.new_cluster_id()?;
    let is_fork = pending.is_some_and(|new| new.is_fork);
    let prepare = |cluster, part| {
        store.prepare_new_cluster_id(NewClusterId {
            cluster,
            part,
            is_fork,
        })
    };
    let controller = logs.into_iter().filter(is_controller_log).collect();
    let controller = ControllerLogs::of(controller);
    println!("{}", summary(own, &controller)?);
    if let Some(cluster) = options.follow {
        anyhow::ensure!(
            cluster != own,
            "the data directory belongs to cluster {cluster} already"
        );
        if !options.yes && !is_confirmed("leave its cluster for the other one permanently")? {
            anyhow::bail!("nothing was changed");
        }
        prepare(cluster, Part::Follows)?;
        println!(
            "start the broker: it asks the seeds to take it into cluster {cluster}, with the \
             partitions that it holds"
        );
        return Ok(());
    }
    if let Some(damage) = controller.damage {
        anyhow::bail!(
            "the controller's log here cannot be used, so the cluster cannot recover from it: \
             {damage}"
        );
    }
    if !options.accept_loss {
        anyhow::bail!(
            "nothing was changed; to continue from this broker's copy, run this again with \
             --accept-loss"
        );
    }
    if !options.yes && !is_confirmed("permanently discard all changes acknowledged after that")? {
        anyhow::bail!("nothing was changed");
    }
    // A repeated request keeps the cluster id that was announced first.
    let cluster = match pending {
        Some(known) if known.part == Part::Begins => known.cluster,
        _ => Uuid::new_v4(),
    };
    prepare(cluster, Part::Begins)?;
    println!(
        "start the broker: the cluster continues as {cluster}. For each other broker that is to \
         take part, stop it, and run `highwater-broker recover --data-dir DIR --follow {cluster}` \
         before it starts again"
    );
    Ok(())
}

/// What this broker knows, and what that may lack.
fn summary(own: Uuid, logs: &ControllerLogs) -> anyhow::Result<String> {
    let Some(newest) = &logs.newest else {
        return Ok(format!(
            "cluster {own}: there is no log of the controller here"
        ));
    };
    let log = &newest.log;
    let last = log.last_index();
    let term = log.term_at(last)?.unwrap_or(newest.applied.term);
    let members = Members::as_of(&newest.applied);
    let brokers = logs.registrations.brokers();
    let (voters, others): (Vec<_>, Vec<_>) =
        brokers.partition(|broker| members.voters.contains(&broker.controller_replica));
    let numbers = |brokers: Vec<&highwater_controller::Broker>| {
        let ids: Vec<_> = brokers.iter().map(|broker| broker.id.to_string()).collect();
        if ids.is_empty() {
            "none".to_owned()
        } else {
            ids.join(", ")
        }
    };
    Ok(format!(
        "cluster {own}: the controller's log here ends with entry {last} of term \
         {term}\ncontrollers: brokers {}; other brokers: {}\nWhat other controllers acknowledged \
         after that entry is lost: topics that were created, changed or deleted since, replicas \
         that were moved, brokers that came or went, and changes of users, passwords, access \
         rules and quotas. If several brokers remain, use the one whose entry has the highest \
         term, and then the highest number. Stop all others first, and never restart one without \
         --follow: together they could still form the old cluster.",
        numbers(voters),
        numbers(others)
    ))
}
