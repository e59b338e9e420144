//! Replies that wait until they may be sent.
//!
//! Invariant: a reply is sent only when the core allows it ([`Core::telling`]): the frames that it depends on are committed, and a majority has confirmed
//! what another leader could contradict. Replies that become void are dropped; the client learns that the leader changed, and repeats its request.

use std::collections::VecDeque;
use std::sync::mpsc::SyncSender;

use sequencer_core::{Answer, Core, Holder, Outcome, Refusal, Telling};
use sequencer_protocol::{Done, Positions, Reply, Tell, encode_tell};
use sequencer_sockets::Network;
use sequencer_wire::{Position, SchemaOwner, Term};
use serde_json::{Map, Value};

use crate::node::connections::Links;
use crate::node::retention::holding_store;

/// Recipient of a reply.
#[derive(Clone)]
pub(crate) enum Asker {
    /// A client's connection.
    Link { index: usize, generation: u32, tag: u32 },
    /// The process that runs the node; it may have stopped waiting.
    Local(SyncSender<Vec<u8>>),
}

/// Messages of one batch whose positions are known.
#[derive(Debug, Clone, Copy)]
struct Admitted {
    session: u32,
    epoch: u32,
    first: u64,
    count: u32,
}

enum What {
    Admitted(Admitted),
    Reply {
        result: Result<Outcome, Refusal>,
        sequence: Option<u64>,
    },
    /// What the leader has read in its ledger, as JSON.
    Read(Vec<u8>),
}

/// Memory of a pending reply, in bytes; also about its size in the output later.
const ANSWER_BYTES: usize = 256;
const _: () = assert!(size_of::<Waiting>() <= ANSWER_BYTES);

struct Waiting {
    asker: Asker,
    after: Position,
    round: u64,
    term: Term,
    what: What,
}

/// See the module's description.
#[derive(Default)]
pub(crate) struct Answers {
    /// Replies that wait for a commit, ordered by request and by awaited position.
    commits: VecDeque<Waiting>,
    /// Replies that also wait for a round of heartbeats.
    rounds: VecDeque<Waiting>,
    /// Positions of the messages in `commits`, 8 bytes each.
    places: VecDeque<u64>,
    /// Size of the replies in `rounds` that are encoded already.
    read_bytes: usize,
    scratch: Vec<u8>,
    /// Number of acknowledged messages.
    pub(crate) acknowledged: u64,
    /// Number of replies that became void.
    pub(crate) voided: u64,
}

impl Answers {
    /// Adds the position of the next message of a batch; [`Self::admitted`] completes the batch.
    #[inline]
    pub(crate) fn place(&mut self, place: Position) {
        self.places.push_back(place.0);
    }

    /// Queues the acknowledgement of a session's messages from `first` on. Their positions are the last `count` that were added.
    pub(crate) fn admitted(
        &mut self,
        asker: Asker,
        session: u32,
        epoch: u32,
        first: u64,
        count: u32,
        last: &Answer,
    ) {
        let what = What::Admitted(Admitted { session, epoch, first, count });
        self.commits.push_back(Waiting { asker, after: last.after, round: 0, term: last.term, what });
    }

    /// Queues any other reply.
    pub(crate) fn answer(&mut self, asker: Asker, answer: Answer, sequence: Option<u64>) {
        let what = What::Reply { result: answer.result, sequence };
        let waiting = Waiting { asker, after: answer.after, round: answer.round, term: answer.term, what };
        if answer.round > 0 {
            self.rounds.push_back(waiting);
        } else {
            self.commits.push_back(waiting);
        }
    }

    /// Queues what a leader has read at the end of its log, or else the refusal.
    pub(crate) fn answer_read(&mut self, asker: Asker, answer: Answer, read: Result<Value, Refusal>) {
        let json = match read {
            Ok(value) => value.to_string().into_bytes(),
            Err(refusal) => return self.answer(asker, Answer { result: Err(refusal), ..answer }, None),
        };
        self.read_bytes += json.len();
        let Answer { after, round, term, .. } = answer;
        self.rounds.push_back(Waiting { asker, after, round, term, what: What::Read(json) });
    }

    pub(crate) fn len(&self) -> usize {
        self.commits.len() + self.rounds.len()
    }

    /// Memory of the pending replies, in bytes, without parts that have no limit of their own. One connection may cause only a limited amount.
    #[inline]
    pub(crate) fn held_bytes(&self) -> usize {
        self.len() * ANSWER_BYTES + self.places.len() * size_of::<u64>() + self.read_bytes
    }

    /// Sends all replies that may be sent now.
    pub(crate) fn tell(&mut self, core: &Core, links: &mut Links<impl Network>) {
        while let Some(waiting) = self.commits.front() {
            match waiting.telling(core) {
                Telling::Wait => break,
                telling => {
                    let waiting = self.commits.pop_front().expect("the queue is not empty");
                    self.finish(waiting, telling, core, links);
                }
            }
        }
        for _ in 0..self.rounds.len() {
            let waiting = self.rounds.pop_front().expect("the queue has this length");
            match waiting.telling(core) {
                Telling::Wait => self.rounds.push_back(waiting),
                telling => self.finish(waiting, telling, core, links),
            }
        }
    }

    fn finish(&mut self, waiting: Waiting, telling: Telling, core: &Core, links: &mut Links<impl Network>) {
        let is_void = telling == Telling::Void;
        if is_void {
            self.voided += 1;
        }
        if let Asker::Link { index, generation, .. } = waiting.asker
            && let Some(link) = links.get_same(index, generation)
        {
            link.owed_bytes -= waiting.held_bytes();
        }
        match waiting.what {
            What::Admitted(batch) => {
                self.scratch.clear();
                for place in self.places.drain(..batch.count as usize) {
                    self.scratch.extend_from_slice(&place.to_le_bytes());
                }
                let Asker::Link { index, generation, tag } = waiting.asker else { return };
                if is_void {
                    return;
                }
                self.acknowledged += u64::from(batch.count);
                if let Some(link) = links.get_same(index, generation) {
                    let positions = Positions::new(&self.scratch);
                    let Admitted { session, epoch, first, .. } = batch;
                    encode_tell(link.tail(), tag, &Tell::Admitted { session, epoch, first, positions });
                }
            }
            What::Reply { result, sequence } => {
                let mut reply = reply_to(&result, sequence);
                if let (Err(refusal), Reply::Refused { message, facts, .. }) = (&result, &mut reply) {
                    add_names(refusal, core, message, facts);
                }
                send(waiting.asker, encode(&reply), is_void, links);
            }
            What::Read(json) => {
                self.read_bytes -= json.len();
                send(waiting.asker, json, is_void, links);
            }
        }
    }
}

/// Adds the names of what a refusal knows only by number.
fn add_names(refusal: &Refusal, core: &Core, message: &mut String, facts: &mut Map<String, Value>) {
    match *refusal {
        Refusal::TrimHeld { holder: Holder::Reader(group), .. } => {
            if let Some(reader) = core.ledger().reader(group) {
                let holder = format!("{} {}", reader.title(), reader.name);
                *message = message.replace(&format!("reader {group}"), &holder);
                facts.insert(reader.title().replace(' ', "_"), (*reader.name).into());
            }
        }
        Refusal::LogFull | Refusal::TrimHeld { holder: Holder::Store(_), .. } => {
            if let Some(store) = holding_store(core) {
                *message = format!("{message}; the store {store} holds the log");
                facts.insert("store".into(), store.into());
            } else if let Some((_, Holder::Reader(group))) = core.oldest_hold()
                && let Some(reader) = core.ledger().reader(group)
            {
                *message = format!("{message}; the {} {} holds the log", reader.title(), reader.name);
                facts.insert(reader.title().replace(' ', "_"), (*reader.name).into());
            }
        }
        Refusal::NotOwner { owner: SchemaOwner::Service(id), .. }
        | Refusal::SchemaInUse { service: id, .. }
        | Refusal::AlreadyAnswered { service: id, .. }
        | Refusal::SnapshotNotStored { service: id, .. }
        | Refusal::TrimHeld { holder: Holder::Service(id), .. } => {
            if let Some(name) = core.ledger().service_name(id) {
                *message = message.replace(&format!("service {id}"), &format!("service {name}"));
                facts.insert("owner_name".into(), name.into());
            }
        }
        Refusal::TrimHeld { holder: Holder::Snapshot, limit, .. } => {
            *message = format!(
                "{message}; it saves the next one after `limits.snapshot_every_bytes` of log, so trim to {limit} now, or lower that setting"
            );
        }
        _ => {}
    }
}

fn send(asker: Asker, json: Vec<u8>, is_void: bool, links: &mut Links<impl Network>) {
    match asker {
        Asker::Link { index, generation, tag } => {
            if !is_void && let Some(link) = links.get_same(index, generation) {
                encode_tell(link.tail(), tag, &Tell::Answer { json: &json });
            }
        }
        Asker::Local(reply) => {
            // A caller in this process has no other way to learn of the change of leader.
            let json =
                if is_void { encode_reply(&Err(Refusal::NotLeader { leader: None }), None) } else { json };
            // The caller may have stopped waiting; the result is in the log.
            let _gone = reply.try_send(json);
        }
    }
}

impl Waiting {
    /// The part of [`Answers::held_bytes`] that this reply adds.
    fn held_bytes(&self) -> usize {
        ANSWER_BYTES
            + match &self.what {
                What::Admitted(batch) => batch.count as usize * size_of::<u64>(),
                What::Reply { .. } => 0,
                What::Read(json) => json.len(),
            }
    }

    fn telling(&self, core: &Core) -> Telling {
        // The core checks the positions and the term of a reply, not its content.
        let result = Ok(Outcome::Alive);
        core.telling(&Answer { result, after: self.after, round: self.round, term: self.term })
    }
}

/// Encodes the result of a request as the JSON of a [`Reply`].
pub(crate) fn encode_reply(result: &Result<Outcome, Refusal>, sequence: Option<u64>) -> Vec<u8> {
    encode(&reply_to(result, sequence))
}

fn encode(reply: &Reply) -> Vec<u8> {
    serde_json::to_vec(reply).expect("a reply can always be encoded as JSON")
}

fn reply_to(result: &Result<Outcome, Refusal>, sequence: Option<u64>) -> Reply {
    match result {
        Ok(outcome) => Reply::Done(match *outcome {
            Outcome::Admitted { at, timestamp_ns } => Done::Admitted { position: at.0, timestamp_ns },
            Outcome::Opened { session, epoch, last_sequence, is_resumed, at } => {
                Done::Opened { session, epoch, last_sequence, is_resumed, position: at.0 }
            }
            Outcome::Repeat { first } => Done::Admitted { position: first.0, timestamp_ns: 0 },
            Outcome::AlreadyAdmitted { last } => Done::AlreadyAdmitted { last },
            Outcome::Alive => Done::Alive,
            Outcome::Voted { votes, needed } => Done::Voted { votes, needed },
        }),
        Err(refusal) => Reply::Refused {
            refusal: refusal.kind().to_owned(),
            message: refusal.to_string(),
            is_retryable: refusal.is_retryable(),
            sequence,
            facts: facts(refusal),
        },
    }
}

/// Fields of a refusal by name.
fn facts(refusal: &Refusal) -> Map<String, Value> {
    match serde_json::to_value(refusal) {
        // {"sequence_gap": {"session": 1, ...}}; a refusal without fields is a string.
        Ok(Value::Object(mut named)) => match named.remove(refusal.kind()) {
            Some(Value::Object(fields)) => fields,
            _ => Map::new(),
        },
        _ => Map::new(),
    }
}
