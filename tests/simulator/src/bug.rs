//! Bugs that a test plants, to see that the checks find them. They live in the harness: the
//! product's code is the same.

/// A bug to plant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Bug {
    /// The journal says that it synced and did not: acknowledgements, votes and replies run ahead
    /// of the disk.
    AckBeforeSync,
    /// A follower's answer to entries leaves when they arrive, before anything is written.
    ReplyBeforeSync,
    /// A vote is forgotten by a restart.
    VoteNotPersisted,
    /// A disk that lost everything comes back under its old replica ids.
    IdentityReused,
    /// No directory is synced, so that new files vanish with the power.
    NamesNotSynced,
    /// A replica that lost its page cache goes on as if it had not.
    LostTailForgotten,
    /// Fetches go up to the end of the log instead of the high watermark.
    ReadToLogEnd,
    /// A replica's snapshot lacks the producers.
    ProducersNotInSnapshot,
    /// A replica's snapshot lacks the transactions.
    TransactionsNotInSnapshot,
    /// Damaged batches pass for whole: what is read is not what was written.
    DamageUnnoticed,
    /// A broker that finds damage at its start continues with what is left.
    DamageAccepted,
    /// A broker expires records by its own clock, even if the others disagree with it.
    ClockBelieved,
    /// A broker takes any caller for the process at that caller's address, without asking there.
    CloneAdmitted,
    /// A leader reports a move as made while its new replica is still a learner.
    MoveEndsEarly,
    /// The journal's reference to frames is durable before their segment is.
    ReferenceBeforeBytes,
}

impl Bug {
    /// All of them.
    pub const ALL: [Self; 15] = [
        Self::AckBeforeSync,
        Self::ReplyBeforeSync,
        Self::VoteNotPersisted,
        Self::IdentityReused,
        Self::NamesNotSynced,
        Self::LostTailForgotten,
        Self::ReadToLogEnd,
        Self::ProducersNotInSnapshot,
        Self::TransactionsNotInSnapshot,
        Self::DamageUnnoticed,
        Self::DamageAccepted,
        Self::ClockBelieved,
        Self::CloneAdmitted,
        Self::MoveEndsEarly,
        Self::ReferenceBeforeBytes,
    ];
}
