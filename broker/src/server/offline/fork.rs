//! Makes copied data directories a cluster of their own.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use clap::Args;
use highwater_storage::{NewClusterId, Part, Store};
use uuid::Uuid;

use super::origin::Origin;
use super::{Stopped, config_variable, is_confirmed, open_directory};

/// Options of `fork`.
#[derive(Debug, Args)]
pub(crate) struct Fork {
    /// A copy of a data directory; repeat the option for each copy on this machine
    #[arg(long = "data-dir", value_name = "DIR", required = true)]
    data_dirs: Vec<String>,
    /// The cluster id that this command printed for the other copies [default: a new id]
    #[arg(long, value_name = "CLUSTER")]
    cluster_id: Option<Uuid>,
    /// TOML configuration file of the brokers
    #[arg(long, value_name = "FILE", env = config_variable())]
    config: Option<PathBuf>,
    /// Do not ask for confirmation on a terminal
    #[arg(long)]
    yes: bool,
}

/// An open, and so locked, copy.
struct Directory<'a> {
    path: &'a str,
    store: Arc<Store>,
    broker: u64,
    cluster: Uuid,
    /// The cluster that an earlier call forked it into, if no start has completed since.
    forked: Option<Uuid>,
}

/// Notes the new cluster in each directory; their next start does the rest. An interrupted call can
/// be repeated.
pub(crate) fn fork(options: &Fork) -> anyhow::Result<()> {
    let open = |path| Directory::open(options, path).with_context(|| format!("cannot fork {path}"));
    let paths = options.data_dirs.iter().map(String::as_str);
    let mut copies = paths.map(open).collect::<anyhow::Result<Vec<_>>>()?;
    let earlier = copies.iter().find_map(|copy| copy.forked);
    let cluster = options.cluster_id.or(earlier).unwrap_or_else(Uuid::new_v4);
    copies.retain(|copy| copy.cluster != cluster);
    check(&copies, cluster)?;
    anyhow::ensure!(
        Origin::of(cluster).is_none(),
        "nothing was forked: the controller of cluster {cluster} was recovered, and these copies \
         could form a second one. Fork them without --cluster-id, then run `highwater-broker \
         recover --data-dir DIR --follow {cluster}` on each"
    );
    for copy in &copies {
        let (path, broker) = (copy.path, copy.broker);
        println!("{path}: broker {broker} of cluster {}", copy.cluster);
    }
    let is_asked = !options.yes && std::io::stdin().is_terminal();
    if is_asked && !is_confirmed("take these directories out of their cluster permanently")? {
        anyhow::bail!("nothing was changed");
    }
    let new = NewClusterId {
        cluster,
        part: Part::Stays,
        is_fork: true,
    };
    for copy in copies.iter().filter(|copy| copy.forked != Some(cluster)) {
        let noted = copy.store.prepare_new_cluster_id(new);
        noted.with_context(|| format!("cannot fork {}; run the command again", copy.path))?;
    }
    println!(
        "forked into cluster {cluster}\nOn each other copy, run `highwater-broker fork --data-dir \
         DIR --cluster-id {cluster}`. Then start the copies, with --seeds that name all of them \
         and no other broker"
    );
    Ok(())
}

/// Whether these are copies of different brokers of one cluster.
fn check(copies: &[Directory<'_>], cluster: Uuid) -> anyhow::Result<()> {
    let first = copies.first().with_context(|| {
        format!(
            "nothing was changed: each directory belongs to cluster {cluster} already. Leave out \
             --cluster-id to get a new one"
        )
    })?;
    let mut brokers = BTreeSet::new();
    for copy in copies {
        anyhow::ensure!(
            copy.cluster == first.cluster,
            "nothing was changed: {} belongs to cluster {}, and {} to {}. Name copies of one \
             cluster; to add one to an earlier fork, give the id of that with --cluster-id",
            first.path,
            first.cluster,
            copy.path,
            copy.cluster
        );
        anyhow::ensure!(
            brokers.insert(copy.broker),
            "nothing was changed: {} is a second directory of broker {}. Name one copy of each \
             broker, and no original",
            copy.path,
            copy.broker
        );
    }
    Ok(())
}

impl<'a> Directory<'a> {
    fn open(options: &Fork, path: &'a str) -> anyhow::Result<Self> {
        let stopped = Stopped {
            data_dir: Some(path.to_owned()),
            config: options.config.clone(),
        };
        let config = stopped.config()?;
        let fs = Arc::new(open_directory(&config.data_dir)?);
        let random = Box::new(rand::random::<u64>);
        let opened = Store::open(fs, random, config.storage.to_storage())?;
        let (cluster, broker) = (opened.identity.cluster.zip(opened.identity.broker_id))
            .context("it belongs to no cluster: start it as it is")?;
        let pending = opened.store.new_cluster_id()?;
        Ok(Self {
            path,
            store: opened.store,
            broker,
            cluster,
            forked: pending.filter(|new| new.is_fork).map(|new| new.cluster),
        })
    }
}
