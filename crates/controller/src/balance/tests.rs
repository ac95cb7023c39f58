use proptest::prelude::*;

use super::*;
use crate::racks::Racks;

fn planner(brokers: &BTreeSet<BrokerId>, racks: &Racks, limits: &[u64], on: &[Placed]) -> Planner {
    let mut usage = Usage::within((1..).map(BrokerId).zip(limits.iter().copied()).collect());
    for partition in on {
        for id in &partition.brokers {
            usage.add(*id, partition.bytes);
        }
    }
    Planner {
        brokers: brokers.clone(),
        racks: racks.clone(),
        usage,
    }
}

fn plan(mut partitions: Vec<Placed>, brokers: &BTreeSet<BrokerId>, racks: &Racks) -> Vec<Placed> {
    planner(brokers, racks, &[], &partitions).balance(&mut partitions);
    partitions
}

fn brokers(count: usize) -> BTreeSet<BrokerId> {
    (1..).map(BrokerId).take(count).collect()
}

fn placed(ids: impl IntoIterator<Item = u32>) -> Placed {
    Placed {
        brokers: ids.into_iter().map(BrokerId).collect(),
        bytes: 0,
        is_fixed: false,
    }
}

/// Partitions with three replicas each, dealt in turn to the first brokers.
fn dealt(partitions: u32, brokers: u32) -> Vec<Placed> {
    let one = |number| placed((0..3).map(|rank| (number + rank) % brokers + 1));
    (0..partitions).map(one).collect()
}

fn copies(before: &[Placed], after: &[Placed]) -> usize {
    let new = |(before, after): (&Placed, &Placed)| {
        let is_new = |id: &&BrokerId| !before.brokers.contains(id);
        after.brokers.iter().filter(is_new).count()
    };
    before.iter().zip(after).map(new).sum()
}

/// The fewest copies that lead to these numbers of replicas on each broker.
fn fewest_copies(before: &[Placed], after: &[Placed], brokers: &BTreeSet<BrokerId>) -> usize {
    let [before, after] = [before, after].map(|it| count(it, brokers, Load::Replicas));
    let gain = |id| after[id].saturating_sub(before[id]);
    brokers.iter().map(gain).sum()
}

fn spread(partitions: &[Placed], brokers: &BTreeSet<BrokerId>, load: Load) -> usize {
    let loads = count(partitions, brokers, load);
    loads.values().max().unwrap() - loads.values().min().unwrap()
}

/// Any partitions, some of them fixed, on brokers in any racks. The last brokers may be empty.
fn any_cluster() -> impl Strategy<Value = (String, Vec<Placed>)> {
    ("[a-d]{1,8}", 0..4_usize).prop_flat_map(|(racks, empty)| {
        let used = racks.len().saturating_sub(empty).max(1);
        let ids = Vec::from_iter((1..).take(used));
        let on = prop::sample::subsequence(ids, 1..=used.min(5)).prop_shuffle();
        let partition = (on, prop::bool::weighted(0.1)).prop_map(|(on, is_fixed)| Placed {
            is_fixed,
            ..placed(on)
        });
        (Just(racks), prop::collection::vec(partition, 0..60))
    })
}

proptest! {
    #[test]
    fn a_plan_is_safe_and_final((letters, before) in any_cluster()) {
        let (all, racks) = (brokers(letters.len()), Racks::lettered(&letters));
        let after = plan(before.clone(), &all, &racks);
        for (before, after) in before.iter().zip(&after) {
            let distinct = BTreeSet::from_iter(&after.brokers);
            prop_assert_eq!(distinct.len(), before.brokers.len());
            match before.is_fixed {
                true => prop_assert_eq!(before, after),
                false => prop_assert!(!racks.is_exposed(&after.brokers), "{after:?}"),
            }
        }
        prop_assert_eq!(&plan(after.clone(), &all, &racks), &after);
    }

    #[test]
    fn no_disk_is_filled_beyond_its_limit_and_planning_ends(
        (letters, mut before) in any_cluster(),
        sizes in prop::collection::vec(0..100_u64, 60),
        limits in prop::collection::vec(0..2_000_u64, 8),
    ) {
        before.iter_mut().zip(sizes).for_each(|(partition, bytes)| partition.bytes = bytes);
        let (all, racks) = (brokers(letters.len()), Racks::lettered(&letters));
        let (mut planning, mut after) = (planner(&all, &racks, &limits, &before), before.clone());
        let at_first = planning.usage.clone();
        planning.balance(&mut after);
        // At worst, everything arrives before anything leaves.
        let both = before.iter().zip(&after).map(|(before, after)| {
            let brokers = BTreeSet::from_iter(before.brokers.iter().chain(&after.brokers));
            Placed { brokers: brokers.into_iter().copied().collect(), ..before.clone() }
        });
        let at_most = planner(&all, &racks, &limits, &Vec::from_iter(both)).usage;
        for id in all.iter().copied() {
            prop_assert!(!at_most.is_overfull(id) || at_most.of(id) == at_first.of(id));
        }
        for (before, after) in before.iter().zip(&after) {
            prop_assert!(racks.is_exposed(&before.brokers) || !racks.is_exposed(&after.brokers));
        }
        let is_final = |_| {
            let last = after.clone();
            planner(&all, &racks, &limits, &last).balance(&mut after);
            last == after
        };
        prop_assert!((0..before.len() + 2).any(is_final));
    }

    #[test]
    fn new_brokers_fill_with_the_fewest_copies(
        partitions in 1..200_u32,
        old in 3..6_u32,
        new in 1..5_usize,
    ) {
        let all = brokers(old as usize + new);
        let before = dealt(partitions, old);
        let after = plan(before.clone(), &all, &Racks::default());
        prop_assert!(spread(&after, &all, Load::Replicas) <= 1);
        prop_assert!(spread(&after, &all, Load::Leaders) <= 2);
        prop_assert_eq!(copies(&before, &after), fewest_copies(&before, &after, &all));
    }

    /// The cluster starts some moves of a plan, and plans again when they are over.
    #[test]
    fn plans_that_are_carried_out_in_parts_come_to_an_end(
        (letters, mut now) in any_cluster(),
        at_once in 1..8_usize,
    ) {
        let (all, racks) = (brokers(letters.len()), Racks::lettered(&letters));
        for _ in 0..4 * now.len() {
            let planned = plan(now.clone(), &all, &racks);
            if planned == now {
                break;
            }
            let changes = now.iter_mut().zip(planned).filter(|(now, then)| *now != then);
            changes.take(at_once).for_each(|(now, then)| *now = then);
        }
        prop_assert_eq!(&plan(now.clone(), &all, &racks), &now);
    }
}

#[test]
fn racks_go_before_counts() {
    let (all, racks) = (brokers(5), Racks::lettered("aabbc"));
    let before = dealt(12, 4);
    let after = plan(before.clone(), &all, &racks);
    let loads = count(&after, &all, Load::Replicas);
    assert_eq!(Vec::from_iter(loads.into_values()), [6, 6, 6, 6, 12]);
    assert_eq!(copies(&before, &after), 12);
    assert!(spread(&after, &all, Load::Leaders) <= 1);
}

#[test]
fn sole_replicas_fill_two_new_brokers_in_the_same_racks() {
    let (all, racks) = (brokers(5), Racks::lettered("abcab"));
    let before = Vec::from_iter((0..15).map(|number| placed([number % 3 + 1])));
    assert_eq!(spread(&plan(before, &all, &racks), &all, Load::Replicas), 0);
}

#[test]
fn a_broker_that_leads_everything_gives_up_leaderships_without_a_copy() {
    let (all, before) = (brokers(3), vec![placed([1, 2, 3]); 9]);
    let after = plan(before.clone(), &all, &Racks::default());
    assert_eq!(copies(&before, &after), 0);
    assert_eq!(spread(&after, &all, Load::Leaders), 0);
}

#[test]
fn a_full_disk_gives_up_its_largest_replicas_and_then_takes_small_ones() {
    let sized = |broker, bytes| Placed {
        bytes,
        ..placed([broker])
    };
    let mut partitions = vec![sized(1, 10), sized(1, 60), sized(2, 1), sized(2, 1)];
    for (for_disks, used) in [(true, [10, 62]), (false, [11, 61])] {
        let mut planner = planner(&brokers(2), &Racks::default(), &[50, 500], &partitions);
        assert_eq!(planner.balance(&mut partitions), (false, for_disks));
        assert_eq!([1, 2].map(|id| planner.usage.of(BrokerId(id))), used);
    }
}

#[test]
fn a_dead_broker_is_replaced_in_its_own_rack_if_a_disk_there_has_room() {
    let (live, racks) = (&brokers(5) - &brokers(1), Racks::lettered("abcab"));
    for (room, heir) in [(10, 4), (9, 5)] {
        let mut partitions = [Placed {
            bytes: 10,
            ..placed([1, 2, 3])
        }];
        planner(&live, &racks, &[10, 10, 10, room, 10], &partitions).replace_dead(
            &mut partitions,
            &brokers(1),
            |_| false,
        );
        assert_eq!(partitions[0].brokers, [heir, 2, 3].map(BrokerId));
    }
}

#[test]
fn a_broker_in_maintenance_replaces_a_dead_one_only_if_no_other_can() {
    for (count, heir) in [(5, 5), (4, 4)] {
        let (live, racks) = (&brokers(count) - &brokers(1), Racks::lettered("abcab"));
        let mut partitions = [placed([1, 2, 3])];
        planner(&live, &racks, &[], &partitions)
            .replace_dead(&mut partitions, &brokers(1), |id| id.0 == 4);
        assert_eq!(partitions[0].brokers, [heir, 2, 3].map(BrokerId));
    }
}
