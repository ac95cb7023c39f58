//! Why a broker without a cluster can neither bootstrap nor join one yet.

use highwater_config::Seed;
use highwater_proto::BrokerId;
use uuid::Uuid;

/// What a broker waits for. The messages are for its operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error(
        "seed {seed} does not respond: {cause}. If the cluster runs without it, name one of its \
         brokers in cluster.seeds"
    )]
    Unreachable { seed: Seed, cause: String },
    #[error(
        "broker {found} responds at the address of seed {seed}: correct cluster.seeds, or \
         broker_id there"
    )]
    OtherBroker { seed: Seed, found: BrokerId },
    #[error(
        "another broker with the same id and the data directory {found} responds at this broker's \
         own address, {seed}: stop one of them, or give it its own id"
    )]
    DuplicateId { seed: Seed, found: Uuid },
    #[error(
        "seed {seed} has the data directory of broker {other}, or a copy of it: each broker needs \
         its own"
    )]
    SameDirectory { seed: Seed, other: BrokerId },
    #[error(
        "seed {seed} belongs to cluster {found} and another seed to {other}: give this broker the \
         seeds of one cluster"
    )]
    TwoClusters {
        seed: Seed,
        found: Uuid,
        other: Uuid,
    },
    #[error(
        "seed {seed} was given the seeds `{}`: cluster.seeds must be the same on each seed",
        found.iter().map(Seed::to_string).collect::<Vec<_>>().join(",")
    )]
    OtherSeeds { seed: Seed, found: Vec<Seed> },
    #[error(
        "seed {seed} belongs to no cluster, yet its data directory is not empty: it may hold \
         records of a cluster that is not here. Start it with an empty data directory"
    )]
    NotEmpty { seed: Seed },
    #[error(
        "this broker began to bootstrap a cluster and was interrupted, and now seed {seed} belongs \
         to cluster {cluster_id}: start this broker with an empty data directory, so that it can \
         join"
    )]
    ClusterAppeared { seed: Seed, cluster_id: Uuid },
    #[error(
        "this broker began to bootstrap a cluster when it was the first seed, which is now broker \
         {first}: start it with an empty data directory"
    )]
    BegunWithOtherSeeds { first: BrokerId },
    #[error("seed {first} bootstraps the cluster when it has met all seeds")]
    NotFirst { first: Seed },
    #[error("no seed belongs to a cluster yet, and this broker is no seed")]
    NoCluster,
    #[error(
        "the seeds are empty, and broker {by} of cluster {cluster_id} calls them: they were in \
         that cluster, and no other is created beside it. To get back into it, name broker {by} in \
         cluster.seeds and say which data directories are lost (`highwater cluster replace`); if \
         its controllers are permanently lost, see `highwater-broker recover --help`. To start a \
         new cluster instead, stop broker {by} permanently and restart the seeds"
    )]
    Called { by: BrokerId, cluster_id: Uuid },
}

impl Obstacle {
    /// Whether the obstacle clears without an operator as the other brokers proceed.
    pub fn is_expected(&self) -> bool {
        matches!(self, Self::NotFirst { .. } | Self::NoCluster)
    }
}
