//! Actors that use the cluster: clients, gateways, services, a reader and an operator, and their interface to it.
//!
//! An actor sees what any outside program sees: the committed log, as served by some node, and the replies to its requests. Requests and replies are delayed,
//! and may be lost. In some seeds, replicas of services also get uncommitted frames.

mod client;
mod conversion;
mod gateway;
mod member_changes;
mod operator;
mod owned_request;
mod reader;
mod service;
mod successor;

use std::cell::RefCell;
use std::rc::Rc;

use sequencer_core::{Outcome, Refusal};
use sequencer_storage::SplitMix64;
use sequencer_wire::{NodeId, Position, Term};

use crate::checker::{Committed, Rules};
use crate::profile::Profile;
use crate::stats::Stats;

use client::Client;
use conversion::Converting;
use gateway::Gateway;
use operator::{Operator, VERSIONS};
pub(crate) use owned_request::{Asked, Control};
pub(crate) use reader::Reading;
pub(crate) use service::check_outputs;
use service::{Replica as ServiceReplica, Store};
pub(crate) use successor::check_versions;
use successor::{Successor, Switching};

/// Creates all actors of a profile. The operator comes first.
pub(crate) fn settle(profile: &Profile, rng: &mut SplitMix64) -> Vec<Box<dyn Actor>> {
    let people = &profile.people;
    let operator = Operator::new(people, rng);
    let mut actors: Vec<Box<dyn Actor>> = Vec::new();
    for number in 0..people.clients {
        actors.push(Box::new(Client::new(number, people.even_frames, people.services.len() as u32, rng)));
    }
    for number in 0..people.gateways {
        actors.push(Box::new(Gateway::new(number, 1, rng)));
    }
    for (replicas, (service, agree)) in people.services.iter().zip(operator.agreements()) {
        let store = Rc::new(RefCell::new(Store::default()));
        let versions = if people.promotes { VERSIONS } else { 1 };
        for version in 1..=versions {
            // If two matching outputs are required, one of at least three replicas may compute wrong ones.
            let wrong = (*agree == 2 && *replicas >= 3 && rng.coin()).then_some(0);
            for number in 0..*replicas {
                let name = (*service, version, (version * 10 + number) as u32);
                let goes_wrong = wrong == Some(number);
                actors.push(Box::new(ServiceReplica::new(
                    name,
                    versions,
                    goes_wrong,
                    Rc::clone(&store),
                    rng,
                )));
            }
        }
    }
    actors.insert(0, Box::new(operator));
    actors
}

/// Creates the actors of the services whose versions continue each other's state, and a reader, in some seeds.
pub(crate) fn settle_versions(seed: u64) -> Vec<Box<dyn Actor>> {
    let mut actors: Vec<Box<dyn Actor>> = Vec::new();
    if successor::has_versions(seed) {
        actors.push(Box::new(Switching { announces: seed.is_multiple_of(crate::releases::MIXED_EVERY) }));
        actors.extend(Successor::all().map(|replica| Box::new(replica) as Box<dyn Actor>));
    }
    if Converting::is_in(seed) {
        actors.push(Box::new(Converting::default()));
    }
    if Reading::is_in(seed) {
        actors.push(Box::new(Reading::default()));
    }
    actors
}

/// Reply to a request. Lost requests and void answers get no reply.
pub(crate) type Reply = Result<Outcome, Refusal>;

/// A request in flight.
#[derive(Debug)]
pub(crate) struct Sent {
    pub(crate) node: usize,
    /// Tag that the reply will carry.
    pub(crate) tag: u64,
    pub(crate) asked: Asked,
}

/// Reply to an actor, or action of an actor, that the checker judges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Told {
    /// A message is committed.
    Admitted { session: u32, sequence: u64, at: Position },
    /// A session is open.
    Opened { session: u32, epoch: u32, last_sequence: u64, at: Position },
    /// An invalid request did not get the refusal that it should.
    WrongRefusal { expected: &'static str, got: String },
    /// A replica whose version continues the state of another one stopped, or computed something else than the log contains.
    Differs(String),
    /// The operator has set up another host.
    NewNode { id: NodeId, data: [u8; 16] },
    /// A gateway acts on the outside world under this role epoch.
    Acting { group: u32, session: u32, role_epoch: u32 },
}

/// Returns the term of a leader that lets a service run ahead from a position on, and its frames from there.
pub(crate) type Uncommitted<'a> = dyn Fn(u32, Position) -> Option<(Term, Vec<u8>)> + 'a;

/// The world as one actor sees it.
pub(crate) struct View<'a> {
    pub(crate) now_ns: u64,
    pub(crate) rng: &'a mut SplitMix64,
    pub(crate) stats: &'a mut Stats,
    /// The committed log.
    pub(crate) log: &'a mut Committed,
    /// State of the checker's rules; for the operator, which may see everything.
    pub(crate) rules: &'a Rules,
    /// Range of the log that each node serves now; `None` if the node is down or paused.
    pub(crate) readable: &'a [Option<(Position, Position)>],
    pub(crate) uncommitted: &'a Uncommitted<'a>,
    /// For each node: whether it may have lost acknowledged frames. For the operator.
    pub(crate) weak: &'a [bool],
    /// For each node: whether it will never take part again. For the operator.
    pub(crate) gone: &'a [bool],
    /// Node that appears to lead.
    pub(crate) leader: Option<usize>,
    /// Whether all faults are over.
    pub(crate) is_healed: bool,
    pub(crate) next_number: &'a mut u64,
    pub(crate) sent: Vec<Sent>,
    pub(crate) told: Vec<Told>,
}

impl View<'_> {
    /// Returns a number that no other message of this seed has.
    pub(crate) fn next_number(&mut self) -> u64 {
        *self.next_number += 1;
        *self.next_number
    }

    /// Announces a message with this number before it is sent.
    pub(crate) fn admitting(&mut self, number: u64) {
        self.log.admit(number);
    }

    pub(crate) fn send(&mut self, node: usize, tag: u64, asked: Asked) {
        self.sent.push(Sent { node, tag, asked });
    }
}

/// A simulated user of the cluster.
pub(crate) trait Actor {
    /// Runs one turn of the actor; returns the delay until the next one, in nanoseconds.
    fn act(&mut self, view: &mut View<'_>) -> u64;

    /// Handles a reply.
    fn reply(&mut self, tag: u64, reply: Reply, view: &mut View<'_>);

    /// Whether the actor has finished all its work; called once all faults are over.
    fn is_done(&self, log: &Committed) -> bool;

    /// Describes the unfinished work, for the report of a seed in which it never ends.
    fn describe(&self) -> String;
}
