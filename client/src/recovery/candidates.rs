//! The replicas that a recovery could keep, and which of them it does.

use highwater_proto::election::{Election, Standing};
use highwater_proto::{SortIndirect as _, v1};

use super::Report;

/// A replica that a recovery could keep.
#[derive(Clone, Copy)]
pub(super) struct Candidate<'a> {
    pub(super) broker: u32,
    pub(super) kind: Kind,
    pub(super) state: &'a v1::ReplicaState,
    pub(super) report: &'a v1::LeaderlessPartition,
    is_chosen: bool,
}

/// Among replicas that hold the same, an earlier kind is kept.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A placed voter, or one that a move has just removed: that is whole up to that entry.
    Placed,
    /// One that a move or a rebuild adds.
    Added,
    /// One that was stopped for a rebuild.
    Replaced,
    /// One that a repair has taken out of its group. It has holes, so it is kept only if no other
    /// is left or the operator has chosen it.
    Repaired,
    /// One that has failed, and that the operator has chosen.
    Failed,
}

/// The replicas that can be kept, by kind and then in the order of the placement.
pub(super) fn candidates<'a>(
    election: &Election,
    known: &[Report<'a>],
    chosen: &[u64],
) -> Vec<Candidate<'a>> {
    let place = |broker| election.replicas.iter().position(|at| *at == broker);
    let is_chosen = |it: &v1::ReplicaState| chosen.contains(&it.replica_id);
    let mut all = Vec::new();
    for &(broker, report) in known {
        let kind = match election.standing(broker) {
            Standing::Failed if report.replica.as_ref().is_some_and(|it| it.is_repaired) => {
                Kind::Repaired
            }
            Standing::Failed if report.replica.as_ref().is_some_and(is_chosen) => Kind::Failed,
            Standing::Votes if place(broker).is_some() => Kind::Placed,
            _ => Kind::Added,
        };
        for (kind, state) in [(kind, &report.replica), (Kind::Replaced, &report.replaced)] {
            let state = state.as_ref().filter(|it| match kind {
                Kind::Placed | Kind::Repaired | Kind::Failed => true,
                Kind::Added | Kind::Replaced => it.failure.is_empty() && it.last_index > 0,
            });
            all.extend(state.map(|state| Candidate {
                broker,
                kind,
                state,
                report,
                is_chosen: is_chosen(state),
            }));
        }
    }
    all.sort_indirect_by_key(|it| (it.kind, place(it.broker)));
    all
}

/// The one to keep. Among replicas with the same end an undamaged one wins, and then the first.
pub(super) fn best<'a>(all: &[Candidate<'a>]) -> Option<Candidate<'a>> {
    let rank = |it: &Candidate<'_>| {
        let is_whole = it.kind != Kind::Repaired;
        (it.is_chosen, is_whole, end(it.state), !it.state.is_damaged)
    };
    all.iter().copied().rev().max_by_key(rank)
}

/// The placed voters that are well.
pub(super) fn well<'a, 'b>(all: &'b [Candidate<'a>]) -> impl Iterator<Item = &'b Candidate<'a>> {
    all.iter().filter(|it| it.kind == Kind::Placed)
}

pub(super) fn end(state: &v1::ReplicaState) -> (u64, u64) {
    (state.last_term, state.last_index)
}

/// Whether `best` holds every committed record. The partition has so many `placed` replicas.
pub(super) fn is_lossless(best: Candidate<'_>, all: &[Candidate<'_>], placed: usize) -> bool {
    // Half of the replicas have a member in every majority.
    let whole = well(all).filter(|it| !it.state.has_lost_cache);
    let mut of_term = well(all).filter(|it| it.state.last_term == best.state.last_term);
    matches!(best.kind, Kind::Placed | Kind::Added)
        && all.iter().all(|it| end(it.state) <= end(best.state))
        && !best.state.is_damaged
        && whole.count() * 2 >= placed
        && of_term.any(|it| it.state.is_placement_binding)
}
