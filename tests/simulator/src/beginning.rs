//! Builds the world of a seed.

use std::collections::{BTreeMap, BTreeSet};

use highwater_consensus::Members;

use super::Options;
use super::ageing::Ageing;
use super::backlog::Backlog;
use super::backup::Backups;
use super::bug::{Bug, InWorld};
use super::caching::Caching;
use super::chance::Chance;
use super::clones::Clones;
use super::compaction::Compaction;
use super::counts::Counts;
use super::erasure::Erasing;
use super::ledger::Ledger;
use super::link::Actors;
use super::managed::Management;
use super::network::Network;
use super::node::{Node, Placed};
use super::perils::Perils;
use super::plan::{COORDINATOR_GROUP, NodeId, Peril, Plan, WRITE_ONCE_BYTES};
use super::range_repair::RangeRepairs;
use super::schedule::Schedule;
use super::tiering::Tiering;
use super::trace::Trace;
use super::transactions::Transactions;
use super::witness::Witness;
use super::world::{Event, World};

impl World {
    pub(super) fn new(seed: u64, options: &Options) -> Self {
        let options = &options.for_bug();
        Self::with(seed, options, |plan, chance| {
            let bug = options.bug;
            plan.is_differential = seed % 7 == 6 && !options.is_plain;
            if (seed % 2 == 1 && !options.is_plain) || bug == Some(Bug::ReferenceBeforeBytes) {
                plan.storage.write_once_bytes = WRITE_ONCE_BYTES;
            }
            if options.is_plain {
                plan.transactional.clear();
                (plan.compacts, plan.has_members) = (false, false);
            }
            plan.erases = options.erases;
            if options.tiers || options.erases {
                (plan.tiers, plan.compacts) = (true, false);
            }
            if options.backs_up {
                plan.add_backups(&mut chance.split());
            }
            if options.caches {
                plan.add_cached(chance);
            }
            if options.clones {
                // Twice, because many clones end before they have spoken.
                plan.perils.extend([Peril::Cloning; 2]);
            }
            if options.quiesces {
                plan.add_quiescence(&mut chance.clone().split());
            }
            if options.managed {
                return Management::draw(plan, chance.split(), options);
            }
            if options.schemas {
                plan.add_schemas(chance);
            }
            if options.queued {
                plan.add_queues(&mut chance.split());
                plan.resets_queues = seed % 3 == 1;
            }
            if seed % 8 == 7 {
                plan.add_backlogs();
            }
            Management::default()
        })
    }

    /// The world of a seed, whose plan `adjust` may change.
    pub(super) fn with(
        seed: u64,
        options: &Options,
        adjust: impl FnOnce(&mut Plan, &mut Chance) -> Management,
    ) -> Self {
        let (mut chance, bug) = (Chance::new(seed), options.bug);
        let mut plan = Plan::draw(&mut chance);
        if bug == Some(Bug::LeaseUnderPause) {
            // It shows only while two replicas believe that they lead, which other perils prevent.
            plan.perils = vec![Peril::Partition];
        }
        let management = adjust(&mut plan, &mut chance);
        let nodes = (0..plan.nodes).map(|at| Node::new(NodeId(at), &plan, chance.split(), bug));
        let mut world = Self {
            nodes: nodes.collect(),
            placed: place(&plan),
            moves: Vec::new(),
            moved: 0,
            damaged: BTreeSet::new(),
            range_repairs: RangeRepairs::default(),
            network: Network::new(plan.network, chance.split()),
            producers: Vec::new(),
            committer: None,
            actors: Actors::new(Chance::new(!seed)),
            transactions: Transactions::default(),
            attempts: BTreeMap::new(),
            next_attempt: 0,
            next_batch: 0,
            ledger: Ledger::default(),
            witness: Witness::default(),
            clients: chance.split(),
            perils: Perils::new(chance.clone().split(), options.only_perils.clone()),
            fate: chance.split(),
            jitter: chance.split(),
            rot: chance.split(),
            // Runs without retention stay what they were before there was any.
            ageing: Ageing::new(chance.clone().split().split()),
            compaction: Compaction::new(Chance::new(!seed)),
            caching: Caching::new(Chance::new(!seed)),
            clones: Clones::new(Chance::new(!seed)),
            tiering: Tiering::new(Chance::new(!seed)),
            erasing: Erasing::new(Chance::new(!seed)),
            backups: Backups::default(),
            backlog: Backlog::default(),
            schedule: Schedule::new(),
            trace: Trace::new(options.prints),
            calm_since: None,
            is_done: false,
            at_once: 0,
            management,
            counts: Counts::default(),
            planted: InWorld::default(),
            plan,
            bug,
        };
        world.begin(options, chance);
        world
    }

    /// Schedules the first event of each actor.
    fn begin(&mut self, options: &Options, mut chance: Chance) {
        for at in 0..self.plan.nodes {
            self.schedule.after(0, Event::Restart(NodeId(at)));
        }
        self.add_clients();
        self.schedule.after(self.plan.peril_gap, Event::Peril);
        self.schedule.after(self.plan.trouble, Event::EndTrouble);
        self.begin_repair();
        self.add_committer(chance.split());
        self.begin_ageing();
        self.begin_transactions();
        self.begin_group();
        self.begin_schemas();
        self.begin_queues();
        self.begin_tiering();
        self.begin_erasure();
        if options.backs_up {
            self.begin_backups(options.recovered, options.loses_objects);
        }
        if options.asks_for_ends {
            self.begin_asking_for_ends();
        }
        if options.administered {
            self.begin_administration();
        }
        if options.quiesces {
            self.schedule.after(0, Event::Watch);
        }
        self.look_for_dirt();
        self.produce_cached();
    }
}

/// The first replicas of every group.
fn place(plan: &Plan) -> Vec<Placed> {
    let of_group = |group: &super::plan::GroupPlan| {
        let members = Members::of_voters(group.replicas.iter().map(|(replica, _)| *replica));
        let (id, segment_bytes) = (group.group, group.segment_bytes);
        group
            .replicas
            .clone()
            .into_iter()
            .map(move |(replica, node)| Placed {
                first_members: members.clone(),
                is_coordinator: id.0 == COORDINATOR_GROUP,
                ..Placed::new(id, replica, node, segment_bytes)
            })
    };
    plan.all_groups().flat_map(of_group).collect()
}
