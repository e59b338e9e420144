//! The node's half of filtered subscriptions.
//!
//! 1. Subscribers at the end of the log form the *group*. Each frame is parsed once for all of them, and an index by session and schema finds its receivers.
//! 2. Any other subscriber is fed alone, with a small lineage of its own, until it reaches the group. A member that does not read leaves the group.
//! 3. An output whose cause is forgotten goes to every subscriber that may be waiting for it. The client drops it if it is not its own.
//! 4. Only a frame wakes a subscriber. The positions of its own messages travel with the next frame or report. A report names the position, and how far each
//!    service has come; it follows every second, and sooner while the session's newest message is unanswered.
//! 5. Members that ask for early answers also get outputs from the uncommitted log, in its order, as far as their causes are committed.

use std::collections::BTreeMap;

use sequencer_wire::{Frame, FrameFields, FrameKind, Frames, Position, Term, WireError};

use super::lineage::{Lineage, Owner};
use super::{EarlyAnswer, Entry, Filter, FilteredRequest, Newest, Selected, has_schema, is_published};
use crate::message::Tell;
use crate::message_encode::encode_tell;
use crate::query::Content;

/// Interval of reports while the log grows.
const REPORT_NS: u64 = 1_000_000_000;
/// Delay of the first report after an unanswered message. It doubles with each report.
const UNANSWERED_NS: u64 = 50_000_000;

/// Whether the subscriber's identity may read a frame.
pub type Shows = Box<dyn Fn(&FrameFields) -> bool + Send>;

/// Bounds of a [`Dispatcher`]'s memory.
#[derive(Debug, Clone, Copy)]
pub struct DispatcherLimits {
    /// Runs of frames whose session the group remembers, at 24 bytes each.
    pub group_runs: usize,
    /// The same for each subscriber outside the group.
    pub own_runs: usize,
    /// Unsent bytes at which a subscriber gets no further frames. With the largest frame and a report, they must fit into one message.
    pub unsent_bytes: usize,
}

impl Default for DispatcherLimits {
    fn default() -> Self {
        Self { group_runs: 1 << 18, own_runs: 1 << 13, unsent_bytes: 512 << 10 }
    }
}

/// Result of [`Dispatcher::feed_early`].
#[derive(Debug, Clone, Copy)]
pub struct FedEarly {
    /// Position at which the next call continues: the end of the frames, or an output whose cause is not committed yet.
    pub end: Position,
    /// Each frame was an early answer for some subscriber.
    pub is_all_early: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Schema(u16),
    Session(u32),
}

/// Keys under which the subscribers of a frame are found.
fn keys_of(fields: &FrameFields, owner: Owner) -> impl Iterator<Item = Key> + use<> {
    let session = if let Owner::Session(session) = owner { Some(Key::Session(session)) } else { None };
    has_schema(fields).then_some(Key::Schema(fields.schema_id)).into_iter().chain(session)
}

struct Subscriber {
    tag: u32,
    /// Ascending.
    keys: Vec<Key>,
    /// Position of the oldest message whose outputs are wanted; `None` for a filter of schemas.
    oldest: Option<Position>,
    /// Earliest cause of an early answer: outputs of earlier ones may have been skipped. `None` if the subscriber wants none.
    early_from: Option<Position>,
    shows: Option<Shows>,
    /// `None` in the group.
    own: Option<Lineage>,
    /// End of the last message, and the term before it.
    sent: (Position, Term),
    unsent: Vec<u8>,
    /// The next message must not wait for a report.
    is_urgent: bool,
    /// Position up to which the services were reported.
    reported: Position,
    reported_ns: u64,
    /// Position of the session's newest message while no output has followed it, and when [`Dispatcher::flush`] first saw that.
    unanswered: Option<(Position, Option<u64>)>,
}

impl Subscriber {
    fn may_own(&self, owner: Owner) -> bool {
        matches!((owner, self.oldest), (Owner::Unknown(cause), Some(oldest)) if cause >= oldest)
    }

    fn may_read(&self, fields: &FrameFields) -> bool {
        self.shows.as_ref().is_none_or(|shows| shows(fields))
    }

    fn push(&mut self, frame: &Frame<'_>) {
        if self.oldest.is_some() && is_published(&frame.fields) {
            Entry::Message(frame.at).encode(&mut self.unsent);
            self.unanswered = Some((frame.at, None));
        } else if self.may_read(&frame.fields) {
            Entry::Frame(*frame).encode(&mut self.unsent);
            self.unanswered = self.unanswered.filter(|(at, _)| frame.fields.cause < *at);
            self.is_urgent = true;
        }
    }

    fn report(&mut self, lineage: &Lineage) {
        if self.oldest.is_some() {
            for fields in lineage.newest(self.reported) {
                if let Some(newest) = Newest::of(fields).filter(|_| self.may_read(fields)) {
                    Entry::Newest(newest).encode(&mut self.unsent);
                }
            }
        }
        (self.reported, self.is_urgent) = (lineage.at, true);
    }

    fn report_due_ns(&mut self, now_ns: u64) -> u64 {
        let regular_ns = self.reported_ns + REPORT_NS;
        let Some((_, since_ns)) = &mut self.unanswered else { return regular_ns };
        let since_ns = *since_ns.get_or_insert(now_ns);
        regular_ns.min(since_ns + UNANSWERED_NS.max(2 * self.reported_ns.saturating_sub(since_ns)))
    }
}

/// See the module's description. The caller names each subscriber by a small number, its *slot*.
#[derive(Default)]
pub struct Dispatcher {
    limits: DispatcherLimits,
    subscribers: Vec<Option<Subscriber>>,
    /// `None` while the group is empty: then no frame is parsed.
    group: Option<Lineage>,
    members: Vec<usize>,
    /// Number of subscribers that want early answers.
    early: usize,
    /// [`Self::feed_early`] has read no output of a cause at or behind this position.
    unanswered_from: Position,
    index: BTreeMap<Key, Vec<usize>>,
    /// Receivers of the current frame.
    receivers: Vec<usize>,
}

impl Dispatcher {
    /// Creates a dispatcher with other limits than the default ones.
    pub fn new(limits: DispatcherLimits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Adds a subscriber outside the group, or replaces one. The request's `from` must be a position in the log. `term_before` returns the term of the frame
    /// before a position.
    pub fn add(
        &mut self,
        slot: usize,
        tag: u32,
        request: &FilteredRequest<'_>,
        shows: Option<Shows>,
        term_before: impl Fn(Position) -> Term,
    ) {
        self.remove(slot);
        let filter = request.filter();
        let early_from = matches!(filter, Filter::SessionEarly(_)).then_some(request.from);
        self.early += usize::from(early_from.is_some());
        let (mut keys, oldest) = match filter {
            Filter::Schemas(ids) => (ids.into_iter().map(Key::Schema).collect(), None),
            Filter::Session(id) | Filter::SessionEarly(id) => {
                (vec![Key::Session(id)], Some(request.oldest.min(request.from)))
            }
        };
        keys.sort_unstable();
        keys.dedup();
        if self.subscribers.len() <= slot {
            self.subscribers.resize_with(slot + 1, || None);
        }
        self.subscribers[slot] = Some(Subscriber {
            tag,
            keys,
            oldest,
            early_from,
            shows,
            own: Some(Lineage::new(request.start, term_before(request.start), self.limits.own_runs)),
            sent: (request.from, term_before(request.from)),
            unsent: Vec::new(),
            is_urgent: false,
            reported: request.start,
            reported_ns: 0,
            unanswered: None,
        });
    }

    /// Tells a new subscriber how far a service has come, by the header of its last admitted output. Otherwise a progress frame would prove nothing to it
    /// before that service's next output.
    ///
    /// Invariant: the output counts only if its cause lies before all wanted messages. Then neither it nor an earlier one is wanted, committed or not.
    pub fn introduce(&mut self, slot: usize, output: &FrameFields) {
        if let Some(subscriber) = &mut self.subscribers[slot]
            && subscriber.oldest.is_some_and(|oldest| output.cause < oldest)
            && let Some(newest) = Newest::of(output).filter(|_| subscriber.may_read(output))
        {
            Entry::Newest(newest).encode(&mut subscriber.unsent);
        }
    }

    /// Removes a subscriber, if there is one.
    pub fn remove(&mut self, slot: usize) {
        if let Some(subscriber) = self.subscribers.get_mut(slot).and_then(Option::take) {
            self.unlist(slot, &subscriber.keys);
            self.early -= usize::from(subscriber.early_from.is_some());
            self.group.take_if(|_| self.members.is_empty());
        }
    }

    /// Slots that may hold a subscriber.
    pub fn slots(&self) -> std::ops::Range<usize> {
        0..self.subscribers.len()
    }

    /// Position of the next frame for [`Self::feed_group`]; `None` while the group is empty.
    pub fn group_position(&self) -> Option<Position> {
        self.group.as_ref().map(|group| group.at)
    }

    /// Position of the next frame for [`Self::feed`]; `None` for a member of the group.
    pub fn own_position(&self, slot: usize) -> Option<Position> {
        self.subscribers.get(slot)?.as_ref()?.own.as_ref().map(|own| own.at)
    }

    /// Passes the next committed frames to the group.
    ///
    /// # Panics
    /// If the frames do not continue those before.
    pub fn feed_group(&mut self, frames: &[u8]) {
        let Some(mut group) = self.group.take() else { return };
        let mut receivers = std::mem::take(&mut self.receivers);
        for frame in Frames::new(frames, group.at, group.term) {
            let frame = frame.expect("committed frames were verified before");
            let owner = group.add(&frame);
            receivers.clear();
            receivers.extend(keys_of(&frame.fields, owner).filter_map(|key| self.index.get(&key)).flatten());
            if matches!(owner, Owner::Unknown(_)) {
                let may_own =
                    |slot: &&usize| self.subscribers[**slot].as_ref().is_some_and(|it| it.may_own(owner));
                receivers.extend(self.members.iter().filter(may_own));
            }
            for &slot in &receivers {
                let Some(subscriber) = &mut self.subscribers[slot] else { continue };
                subscriber.push(&frame);
                if subscriber.unsent.len() >= self.limits.unsent_bytes {
                    self.leave(slot, &group);
                }
            }
        }
        self.receivers = receivers;
        self.group = (!self.members.is_empty()).then_some(group);
    }

    /// End of the committed frames that the group has got; `None` if nobody wants early answers.
    pub fn early_position(&self) -> Option<Position> {
        self.group_position().filter(|_| self.early > 0)
    }

    /// Passes the next frames behind [`Self::early_position`] to the members that want early answers, and appends the slots that have got one to `receivers`.
    pub fn feed_early(
        &mut self,
        frames: &[u8],
        at: Position,
        previous: Term,
        receivers: &mut Vec<usize>,
    ) -> FedEarly {
        let mut fed = FedEarly { end: at, is_all_early: true };
        let Some(group) = &self.group else { return FedEarly { is_all_early: false, ..fed } };
        for Frame { fields, payload, bytes, .. } in Frames::new(frames, at, previous).map_while(Result::ok) {
            let (is_output, before) = (fields.kind == FrameKind::Output, receivers.len());
            if is_output && fields.cause >= group.at {
                fed.is_all_early = false;
                break;
            }
            fed.end = fed.end.advanced(bytes.len() as u64);
            if is_output {
                self.unanswered_from = self.unanswered_from.max(fields.cause.advanced(1));
            }
            let slots = match is_output.then(|| group.owner(fields.cause)) {
                Some(Owner::Session(session)) => self.index.get(&Key::Session(session)),
                _ => None,
            };
            for &slot in slots.into_iter().flatten() {
                let Some(subscriber) = &mut self.subscribers[slot] else { continue };
                if subscriber.early_from.is_none_or(|from| fields.cause < from)
                    || !subscriber.may_read(&fields)
                {
                    continue;
                }
                if subscriber.unsent.len() + bytes.len() >= self.limits.unsent_bytes {
                    subscriber.early_from = Some(self.unanswered_from);
                    continue;
                }
                let FrameFields { source_id: service, cause, schema_id, schema_version, .. } = fields;
                let content = Content { schema_id, schema_version, payload };
                Entry::Early(EarlyAnswer { service, cause, content }).encode(&mut subscriber.unsent);
                subscriber.is_urgent = true;
                receivers.push(slot);
            }
            fed.is_all_early &= receivers.len() > before;
        }
        fed
    }

    /// Makes all members leave the group, because its next frames are no longer in memory.
    pub fn dissolve_group(&mut self) {
        let Some(group) = self.group.take() else { return };
        while let Some(&slot) = self.members.last() {
            self.leave(slot, &group);
        }
    }

    /// Passes the next committed frames to a subscriber outside the group, as far as it has room.
    ///
    /// # Errors
    /// No frame begins at the subscriber's position.
    pub fn feed(&mut self, slot: usize, frames: &[u8]) -> Result<(), WireError> {
        let Some(subscriber) = &mut self.subscribers[slot] else { return Ok(()) };
        let Some(mut own) = subscriber.own.take() else { return Ok(()) };
        let mut walk = Frames::new(frames, own.at, own.term);
        let outcome = loop {
            let has_room = subscriber.unsent.len() < self.limits.unsent_bytes;
            let frame = match has_room.then(|| walk.next()).flatten() {
                Some(Ok(frame)) => frame,
                Some(Err(error)) => break Err(error),
                None => break Ok(()),
            };
            let owner = match (own.add(&frame), &self.group) {
                (Owner::Unknown(cause), Some(group)) => group.owner(cause),
                (owner, _) => owner,
            };
            let is_listed =
                keys_of(&frame.fields, owner).any(|key| subscriber.keys.binary_search(&key).is_ok());
            if frame.at >= subscriber.sent.0 && (is_listed || subscriber.may_own(owner)) {
                subscriber.push(&frame);
            }
        };
        subscriber.own = Some(own);
        outcome
    }

    /// Skips the frames that a subscriber reads only for their chains of outputs, because they were trimmed. Returns its new position, if there were any.
    pub fn skip_start(&mut self, slot: usize) -> Option<Position> {
        let Subscriber { own, sent: (from, previous), .. } = self.subscribers[slot].as_mut()?;
        let own = own.as_mut().filter(|own| own.at < *from)?;
        *own = Lineage::new(*from, *previous, self.limits.own_runs);
        Some(*from)
    }

    /// Lets a subscriber join the group, if it has reached `end` and has room. The group, if there is one, must have been fed up to `end`, before which a frame
    /// of `term` lies.
    pub fn join(&mut self, slot: usize, end: Position, term: Term) {
        let Some(subscriber) = &mut self.subscribers[slot] else { return };
        let has_room = subscriber.unsent.len() < self.limits.unsent_bytes;
        let Some(own) = subscriber.own.take_if(|own| own.at == end && has_room) else { return };
        // The group takes nothing from this lineage: the client chose its start, which may lie inside a payload that looks like frames.
        subscriber.report(&own);
        let group = self.group.get_or_insert_with(|| Lineage::new(end, term, self.limits.group_runs));
        assert_eq!(group.at, end, "the group is at the end of the log");
        subscriber.early_from = subscriber.early_from.map(|from| from.max(self.unanswered_from));
        self.members.push(slot);
        for key in &subscriber.keys {
            self.index.entry(*key).or_default().push(slot);
        }
    }

    /// Appends the subscriber's next message, if one is due.
    pub fn flush(&mut self, slot: usize, commit: Position, now_ns: u64, into: &mut Vec<u8>) {
        let Some(subscriber) = &mut self.subscribers[slot] else { return };
        let own = subscriber.own.take();
        let lineage = own.as_ref().or(self.group.as_ref()).expect("a group exists while it has members");
        let (from, previous) = subscriber.sent;
        if now_ns >= subscriber.report_due_ns(now_ns)
            && lineage.at > subscriber.reported
            && lineage.at >= from
        {
            subscriber.report(lineage);
            subscriber.reported_ns = now_ns;
        }
        if subscriber.is_urgent || subscriber.unsent.len() >= self.limits.unsent_bytes {
            let (end, term, entries) = (lineage.at, lineage.term, &subscriber.unsent);
            encode_tell(
                into,
                subscriber.tag,
                &Tell::Selected(Selected { from, previous, commit, end, term, entries }),
            );
            subscriber.unsent.clear();
            (subscriber.sent, subscriber.is_urgent) = ((end, term), false);
        }
        subscriber.own = own;
    }

    fn leave(&mut self, slot: usize, group: &Lineage) {
        let mut subscriber = self.subscribers[slot].take().expect("members are subscribers");
        self.unlist(slot, &subscriber.keys);
        subscriber.report(group);
        subscriber.own = Some(Lineage::new(group.at, group.term, self.limits.own_runs));
        self.subscribers[slot] = Some(subscriber);
    }

    fn unlist(&mut self, slot: usize, keys: &[Key]) {
        self.members.retain(|member| *member != slot);
        for key in keys {
            let Some(slots) = self.index.get_mut(key) else { continue };
            slots.retain(|member| *member != slot);
            if slots.is_empty() {
                self.index.remove(key);
            }
        }
    }
}
