//! Recovers a controller whose majority is permanently lost.

use std::io::Write as _;
use std::sync::Arc;

use anyhow::Context as _;
use clap::Args;
use highwater_consensus::Members;
use highwater_controller::{ControllerLogs, is_controller_log};
use highwater_storage::{NewClusterId, Part, RaftIndex, RecoveredLog, Store, Term};
use uuid::Uuid;

use super::origin::Origin;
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
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

/// Shows the state that the cluster would recover. If requested and confirmed, the next start
/// performs the recovery.
pub(crate) fn recover(options: &Recover) -> anyhow::Result<()> {
    let config = options.stopped.config()?;
    let fs = Arc::new(open_directory(&config.data_dir)?);
    let open = match options.accept_loss || options.follow.is_some() {
        true => Store::open,
        false => Store::dry_run,
    };
    let random = Box::new(rand::random::<u64>);
    let opened = open(fs, random, config.storage.to_storage())?;
    let (store, logs) = (opened.store, opened.logs);
    let own = (opened.identity.cluster)
        .context("the data directory belongs to no cluster: there is nothing to recover")?;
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
    writeln!(std::io::stdout(), "{}", summary(own, &controller)?)?;
    let end = controller.newest.as_ref().map(last_entry).transpose()?;
    let here = end.map(|(term, index)| Origin::new(own, term, index));
    if let Some(cluster) = options.follow {
        check_successor(own, here, cluster)?;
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
    let here = here.context("the cluster cannot recover from this broker: choose another")?;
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
        _ => here.new_cluster_id(),
    };
    prepare(cluster, Part::Begins)?;
    println!(
        "the cluster continues as {cluster}. On each other broker that is to take part, run \
         `highwater-broker recover --data-dir DIR --follow {cluster}` while it is stopped. Then \
         start this broker, and the others"
    );
    Ok(())
}

/// Whether a directory of cluster `own`, whose controller's log ends `here`, may follow `cluster`.
fn check_successor(own: Uuid, here: Option<Origin>, cluster: Uuid) -> anyhow::Result<()> {
    anyhow::ensure!(
        cluster != own,
        "the data directory belongs to cluster {cluster} already"
    );
    let origin = Origin::of(cluster);
    // Two recoveries of one cluster give out the same ids to different replicas.
    anyhow::ensure!(
        Origin::of(own).is_none() || origin.is_some_and(|origin| origin.is_in(own)),
        "the data directory has run in the recovered cluster {own}, and {cluster} was not \
         recovered from that one: their partitions would be mixed up. Go on with {own} and let \
         the other brokers follow it, or replace this broker with an empty data directory"
    );
    if (here.zip(origin)).is_some_and(|(here, origin)| here.is_newer_than(origin)) {
        eprintln!(
            "warning: the controller's log here is newer than the one from which {cluster} was \
             recovered, and following discards it. If that cluster has not been started yet, run \
             `recover --accept-loss` here, and let the others follow. Otherwise check the \
             retention of its topics, its users and its ACLs before you start this broker"
        );
    }
    Ok(())
}

fn last_entry(found: &RecoveredLog) -> anyhow::Result<(Term, RaftIndex)> {
    let last = found.log.last_index();
    Ok((found.log.term_at(last)?.unwrap_or(found.applied.term), last))
}

/// What this broker knows, and what that may lack.
fn summary(own: Uuid, logs: &ControllerLogs) -> anyhow::Result<String> {
    let Some(newest) = &logs.newest else {
        return Ok(format!(
            "cluster {own}: there is no log of the controller here"
        ));
    };
    let (term, last) = last_entry(newest)?;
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
         that were moved, brokers that came or went, and changes of users, passwords, ACLs and \
         quotas. A shorter retention may be back, so the recovered cluster deletes no records \
         until you have checked the topics' configs and run `highwater cluster config unset \
         upkeep.retention`. If several brokers remain, use the one whose entry has the highest \
         term, and then the highest number. Stop all others first, and never restart one without \
         --follow: together they could still form the old cluster.",
        numbers(voters),
        numbers(others)
    ))
}
