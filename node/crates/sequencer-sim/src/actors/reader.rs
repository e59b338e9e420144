//! A reader with two instances, and its administrator. One actor plays all three.
//!
//! The instances take no care: they sleep through their timeouts, never give up a role that they once had, and learn of a rewind late. So only the leader's
//! rules keep order, and the checker's rules judge the records and the trims.
//!
//! Checked here: each token is the position of the instance's own record, and an instance stores a cursor after the faults are over.

use sequencer_core::{Outcome, Refusal};
use sequencer_wire::{
    Body, Frame, Frames, OrderKind, Position, ReaderCursor, ReaderOrder, ReaderState, Record, Text, group_id,
};

use super::{Actor, Asked, Control, Reply, Told, View};
use crate::checker::Committed;
use crate::profile::{ELECTION_TIMEOUT_NS, MS};

const NAME: &str = "report";
const CLASS: u16 = 3;
const TIMEOUT_NS: u64 = 4 * ELECTION_TIMEOUT_NS;
/// Tags of requests; the number of the instance is added.
const OPEN: u64 = 0;
const KEEP_ALIVE: u64 = 2;
const STORE: u64 = 4;
const ORDER: u64 = 6;

#[derive(Default)]
struct Instance {
    /// Id and epoch of its session.
    session: Option<(u32, u32)>,
    /// Session and epoch of the last role that it got.
    role: (u32, u32),
    rewind: Position,
    reads_archive: bool,
    /// It sends no keep-alives and no request to open until this time.
    quiet_until_ns: u64,
}

/// See the module's description.
#[derive(Default)]
pub(crate) struct Reading {
    instances: [Instance; 2],
    /// End of the log that the actor has read.
    read: Position,
    /// Position of the newest rewind in that log.
    rewind: Position,
    /// Session and epoch of the newest grant in that log.
    granted: (u32, u32),
    is_done: bool,
}

impl Reading {
    /// Number of sessions that the actor opens.
    pub(crate) const SESSIONS: usize = 2;

    /// Whether a seed has this reader. These seeds finalize the newest cluster version at some time.
    pub(crate) fn is_in(seed: u64) -> bool {
        seed % 20 == 5
    }

    fn follow(&mut self, view: &mut View<'_>) {
        for frame in frames_from(view.log, self.read) {
            match frame.body().map(|body| (body, Record::of(&body, frame.fields.epoch, 0))) {
                Ok((Body::RoleGranted(it), _)) if it.group == group_id(NAME) => {
                    self.granted = (frame.fields.source_id, frame.fields.epoch);
                }
                Ok((_, Some(Record::ReaderOrder(order)))) => match order.kind {
                    OrderKind::Rewind => self.rewind = frame.at,
                    OrderKind::Delete => self.rewind = Position(0),
                    _ => {}
                },
                _ => {}
            }
        }
        self.read = view.log.end();
    }

    fn run(&mut self, number: usize, leader: usize, view: &mut View<'_>) {
        let (instance, tag) = (&mut self.instances[number], number as u64);
        if view.is_healed || view.rng.below(4) == 0 {
            instance.rewind = self.rewind;
        }
        if instance.session.is_some_and(|(session, _)| session == self.granted.0) {
            instance.role = self.granted;
        }
        if view.now_ns >= instance.quiet_until_ns {
            if let Some((session, epoch)) = instance.session {
                view.send(leader, KEEP_ALIVE + tag, Asked::KeepAlive { session, epoch });
                if !view.is_healed && view.rng.below(40) == 0 {
                    instance.quiet_until_ns = view.now_ns + view.rng.below(3 * TIMEOUT_NS);
                    instance.reads_archive = view.rng.below(3) == 0;
                }
            } else {
                let (name, group) = (format!("{NAME}/{number}"), group_id(NAME));
                let open =
                    Asked::Open { name, class: CLASS, group, timeout_ns: TIMEOUT_NS, resume: None, epoch: 0 };
                view.send(leader, OPEN + tag, open);
                instance.quiet_until_ns = view.now_ns + TIMEOUT_NS / 2;
            }
        }
        if !self.is_done && view.rng.coin() {
            let (session, role_epoch) = instance.role;
            let report = ReaderCursor {
                session,
                role_epoch,
                rewind: instance.rewind,
                obeyed: instance.rewind,
                cursor: somewhere(view),
                waiting_ns: view.now_ns,
                problem_at: Position(0),
                state: ReaderState::Running,
                reads_archive: instance.reads_archive.into(),
                name: Text(NAME),
                problem: Text(""),
                data: &[number as u8],
            };
            send(leader, STORE + tag, &Record::ReaderCursor(report), view);
        }
    }
}

impl Actor for Reading {
    fn act(&mut self, view: &mut View<'_>) -> u64 {
        self.follow(view);
        if !view.rules.has_named_stores() {
            // Nobody finalizes after the faults.
            self.is_done = view.is_healed;
        } else if let Some(leader) = view.leader {
            (0..Self::SESSIONS).for_each(|number| self.run(number, leader, view));
            if !view.is_healed && view.rng.below(3) == 0 {
                let kind = OrderKind::ALL[view.rng.below(OrderKind::ALL.len() as u64) as usize];
                let order = ReaderOrder { position: somewhere(view), kind, name: Text(NAME) };
                send(leader, ORDER, &Record::ReaderOrder(order), view);
                let floor = somewhere(view);
                view.send(leader, ORDER, Asked::Control(Control::Trim { floor }));
            }
        }
        10 * MS + view.rng.below(60 * MS)
    }

    fn reply(&mut self, tag: u64, reply: Reply, view: &mut View<'_>) {
        let number = (tag % 2) as usize;
        match (tag - tag % 2, reply) {
            (OPEN, Ok(Outcome::Opened { session, epoch, .. })) => {
                self.instances[number].session = Some((session, epoch));
            }
            (
                KEEP_ALIVE,
                Err(
                    Refusal::SessionExpired { .. }
                    | Refusal::UnknownSession { .. }
                    | Refusal::StaleEpoch { .. },
                ),
            ) => self.instances[number].session = None,
            (STORE, Ok(outcome)) => {
                let found = match outcome {
                    Outcome::Admitted { at, .. } => frames_from(view.log, at).next(),
                    _ => None,
                };
                let record = found.and_then(|frame| Record::of(&frame.body().ok()?, 0, 0));
                if !matches!(record, Some(Record::ReaderCursor(it)) if it.data == [number as u8]) {
                    let got = format!("{outcome:?} for {record:?}");
                    view.told
                        .push(Told::WrongRefusal { expected: "the position of its committed record", got });
                }
                view.stats.hit("cursors stored");
                self.is_done |= view.is_healed;
            }
            _ => {}
        }
    }

    fn is_done(&self, _log: &Committed) -> bool {
        self.is_done
    }

    fn describe(&self) -> String {
        format!("reader {NAME} has stored no cursor; the newest grant is {:?}", self.granted)
    }
}

fn frames_from(log: &Committed, from: Position) -> impl Iterator<Item = Frame<'_>> {
    let bytes = log.bytes_between(from.min(log.end()), log.end());
    Frames::new(bytes, from, log.terms().term_before(from)).map_while(Result::ok)
}

/// A position in the committed log, or a little beyond it.
fn somewhere(view: &mut View<'_>) -> Position {
    Position(view.rng.below(view.log.end().0 + 400) / 8 * 8)
}

fn send(leader: usize, tag: u64, record: &Record<'_>, view: &mut View<'_>) {
    let control = Control::Record { service: group_id(NAME), replica: 0, envelope: record.encode().body };
    view.send(leader, tag, Asked::Control(control));
}
