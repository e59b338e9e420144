//! The session layer of an acceptor, for one connection of an admitted counterparty.
//!
//! 1. `feed` takes bytes, and `poll` returns what must enter the log: a `Step`, or an application message.
//! 2. The caller publishes it. The session runs ahead of the log meanwhile, and `rewind` takes it back if a part was dropped.
//! 3. Each reply gets its number from its place in the log, like a report. The caller offers numbered messages to `write`,
//!    and sends what `take_output` returns.
//!
//! Invariants:
//! - Application messages are returned in the order of their numbers, and each once between two calls of `rewind`.
//! - The session assigns no outgoing number. Only a gap fill is written without a stored message, and it uses none.
//! - A message that is written a second time has PossDupFlag.
//! - Only an answer of the counterparty raises `delivered_below`.

mod delivery;
mod gap;
mod incoming;
mod logon;
mod logout;
mod rate;
mod replies;
mod writer;

use std::collections::VecDeque;
use std::sync::Arc;

use crate::{Dictionary, Garble, Item, Message, Piece, Route, Rules, Splitter, tag};
use delivery::Delivery;
use gap::Gap;
use rate::Rate;
pub use replies::Reply;
pub use writer::Stored;
use writer::Writer;

const SECOND_NS: u64 = 1_000_000_000;
/// How long a Logout may wait for the other side, or for the log.
const LOGOUT_NS: u64 = 5 * SECOND_NS;

/// The time of a call.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// Nanoseconds since the Unix epoch, for SendingTime.
    pub wall_ns: i64,
    /// Nanoseconds of a clock that never jumps, for timeouts.
    pub steady_ns: u64,
}

/// What was agreed with a counterparty, and what the log knows about its session.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Version and ids of outgoing messages.
    pub route: Route,
    /// DefaultApplVerID; empty before FIXT.
    pub application_version: Vec<u8>,
    /// Size of the largest incoming message.
    pub message_bytes_max: usize,
    /// Application messages per second, and in a burst; 0 for no limit.
    pub messages_per_s_max: u64,
    /// Largest difference between SendingTime and our clock.
    pub clock_tolerance_ns: u64,
    /// See `check`.
    pub rules: Rules,
    /// Lowest and highest HeartBtInt.
    pub heartbeat_s: (u64, u64),
    /// Whether a Logon may have ResetSeqNumFlag.
    pub allows_reset: bool,
    /// Time of the last restore of the cluster since the numbers were reset; 0 for none.
    pub restored_ns: i64,
    /// Lowest number of a Logon after that restore; 0 if this connection brings it.
    pub restored_below: u64,
    /// Time between the TestRequests that prove delivery; 0 if the caller knows what has arrived.
    pub confirm_every_ns: u64,
}

/// What a step does besides counting and replying.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepKind {
    /// Nothing.
    Plain,
    /// It accepts the Logon with this number. Call `open` with the number of its first reply.
    Logon(u64),
    /// The same, but both numbers first return to 1.
    Reset,
    /// It refuses a Logon with a Logout. Call `open` with the number of that reply.
    Refusal,
}

/// A change of the session, which counts once it is in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// What else it does.
    pub kind: StepKind,
    /// The next incoming number; 0 if it stays.
    pub next_in: u64,
    /// The message that has caused it, without secrets; empty for none.
    pub received: Vec<u8>,
    /// Messages that get the next outgoing numbers.
    pub replies: Vec<Reply>,
}

/// A valid application message that has the expected number.
#[derive(Debug)]
pub struct Accepted {
    /// Its number.
    pub number: u64,
    /// The message.
    pub message: Message,
    /// Its parts.
    pub items: Vec<Item>,
}

/// What `poll` returns.
#[derive(Debug)]
pub enum Event {
    /// Publish this step.
    Step(Step),
    /// Publish the message's command, or a reply.
    Message(Accepted),
    /// Bytes were ignored.
    Garbled(Garble),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The Logon was not read yet.
    New,
    /// The answer to a Logon is on its way to the log. Further input waits.
    Opening,
    Active,
    /// We have asked for a logout, and wait for the answer.
    LoggingOut,
    /// Both sides have logged out. We read on only for the answer to our TestRequest.
    Parting,
    /// No more input is read. The connection ends when our Logout is written.
    Closing,
    Closed,
}

/// See the module's description.
pub struct Session {
    settings: Settings,
    dictionary: Arc<Dictionary>,
    splitter: Splitter,
    state: State,
    /// Why the session ends; empty until then.
    farewell: String,
    /// When it ends at the latest.
    deadline_ns: Option<u64>,
    /// The next incoming number, if all steps enter the log.
    expected: u64,
    /// The next outgoing number when the connection began.
    first_out: u64,
    delivery: Delivery,
    gap: Gap,
    rate: Rate,
    writer: Writer,
    events: VecDeque<Event>,
    now: Now,
    /// HeartBtInt; 0 for no heartbeats.
    heartbeat_ns: u64,
    received_ns: u64,
    sent_ns: u64,
    is_tested: bool,
    /// Number of a Logout that has arrived behind a gap.
    logout_number: Option<u64>,
    /// Text of the counterparty's Logout.
    logout_text: String,
}

impl Session {
    /// Begins a connection, with the numbers of the log. No step of an earlier connection may be on its way there.
    pub fn new(
        settings: Settings,
        dictionary: Arc<Dictionary>,
        next_in: u64,
        next_out: u64,
        now: Now,
    ) -> Self {
        Self {
            splitter: Splitter::new(settings.message_bytes_max),
            rate: Rate::new(settings.messages_per_s_max, now.steady_ns),
            settings,
            dictionary,
            state: State::New,
            farewell: String::new(),
            deadline_ns: None,
            expected: next_in,
            first_out: next_out,
            delivery: Delivery::default(),
            gap: Gap::default(),
            writer: Writer::default(),
            events: VecDeque::new(),
            now,
            heartbeat_ns: 0,
            received_ns: now.steady_ns,
            sent_ns: now.steady_ns,
            is_tested: false,
            logout_number: None,
            logout_text: String::new(),
        }
    }

    /// Adds bytes from the counterparty.
    pub fn feed(&mut self, bytes: &[u8]) {
        if !matches!(self.state, State::Closing | State::Closed) {
            self.splitter.feed(bytes);
        }
    }

    /// Returns the next event, or `None` until the next call of `feed`, `open`, `tick`, `log_out` or `rewind`.
    pub fn poll(&mut self, now: Now) -> Option<Event> {
        self.now = now;
        while self.events.is_empty() && !matches!(self.state, State::Opening | State::Closing | State::Closed)
        {
            let mends_gaps = matches!(self.state, State::Active | State::LoggingOut);
            if mends_gaps && let Some(early) = self.gap.take(self.expected) {
                self.process_early(early);
            } else if mends_gaps && self.logout_number.is_some_and(|number| number < self.expected) {
                // A gap fill has passed the Logout, which still needs its answer.
                self.confirm_logout(0, None);
            } else if mends_gaps && self.gap.ask(self.expected, now.steady_ns) {
                self.step(0, None, vec![Reply::resend_request(self.expected)]);
            } else {
                match self.splitter.next_piece()? {
                    Piece::Garbled(why) => return Some(Event::Garbled(why)),
                    Piece::Message(bytes) => self.receive(bytes, None),
                    Piece::TooLarge { head, bytes } => self.receive(head, Some(bytes)),
                }
            }
        }
        self.events.pop_front()
    }

    /// Returns whether input must wait for `open`.
    pub fn is_opening(&self) -> bool {
        self.state == State::Opening
    }

    /// States that the answer to a Logon is in the log, with this number. The connection gets all messages from it on.
    ///
    /// `unproven` is the number of the last earlier application message that the counterparty may lack.
    pub fn open(&mut self, number: u64, unproven: Option<u64>) {
        self.delivery =
            Delivery::new(unproven.filter(|_| self.settings.confirm_every_ns > 0), self.now.steady_ns);
        self.writer.open(number);
        if self.state == State::Opening {
            self.state = State::Active;
        }
    }

    /// Checks the timeouts. `next_out` is the next outgoing number in the log.
    pub fn tick(&mut self, next_out: u64, now: Now) {
        self.now = now;
        let since = |then_ns: u64| now.steady_ns.saturating_sub(then_ns);
        if self.deadline_ns.is_some_and(|deadline_ns| now.steady_ns >= deadline_ns) {
            match self.state {
                // The counterparty has asked for the logout, and has not filled the gap in front of it.
                State::Active => self.confirm_logout(0, None),
                _ => self.state = State::Closed,
            }
        }
        if self.state != State::Active {
            return;
        }
        self.gap.tick(now.steady_ns, self.heartbeat_ns);
        if self.delivery.ask(self.settings.confirm_every_ns, now.steady_ns) {
            self.step(0, None, vec![Reply::test_request(now.wall_ns)]);
        }
        // A fifth more leaves time for the transmission.
        let patience_ns = self.heartbeat_ns + self.heartbeat_ns / 5;
        if self.heartbeat_ns == 0 {
        } else if self.is_tested && since(self.received_ns) >= patience_ns {
            self.fail("The TestRequest got no answer.".to_owned(), 0, None, None);
        } else if since(self.received_ns) >= patience_ns {
            (self.is_tested, self.received_ns) = (true, now.steady_ns);
            self.step(0, None, vec![Reply::test_request(now.wall_ns)]);
        } else if since(self.sent_ns) >= self.heartbeat_ns && self.wanted(next_out).is_none() {
            self.step(0, None, vec![Reply::heartbeat(None)]);
        }
    }

    /// Returns whether nothing is left to poll, to write or to send. Since the last `feed`, `poll` must have returned `None`.
    pub fn is_idle(&self, next_out: u64) -> bool {
        let has_gap = self.expected <= self.gap.highest() || self.logout_number.is_some();
        let has_output = !self.writer.output.is_empty() || self.wanted(next_out).is_some();
        self.state == State::Active && self.events.is_empty() && !has_gap && !has_output
    }

    /// States that the caller has not read the socket for a while. That time is no silence, and its messages are no burst.
    pub fn excuse(&mut self, paused_ns: u64, now: Now) {
        self.received_ns = now.steady_ns.min(self.received_ns + paused_ns);
        self.rate.excuse(paused_ns, now.steady_ns);
    }

    /// Returns to the log's next incoming number, after steps may have been dropped. None may still be on its way.
    ///
    /// The session asks for a resend of what the log lacks. If it was logging on or out, it ends.
    pub fn rewind(&mut self, next_in: u64) {
        self.events.clear();
        if self.state != State::Active {
            return self.end(State::Closed, "The log has dropped a Logon or Logout.");
        }
        self.gap.reopen(self.expected - 1);
        self.rate.exempt(self.gap.highest());
        self.expected = next_in;
    }

    /// Returns why the connection must be closed, once the output is sent; `None` while it stays open.
    pub fn ending(&self) -> Option<&str> {
        let is_over =
            self.state == State::Closed || (self.state == State::Closing && self.writer.has_logged_out());
        (is_over && self.events.is_empty()).then_some(&self.farewell)
    }

    /// Returns the number below which the counterparty has proved that it has all messages; 0 without a proof.
    pub fn delivered_below(&self) -> u64 {
        self.delivery.proven_below()
    }

    /// Returns the text of the counterparty's Logout, also of one behind a gap; empty for none.
    pub fn logout_text(&self) -> &str {
        &self.logout_text
    }

    /// Returns the number of the stored message that must be written next, if there is one below `next_out`.
    pub fn wanted(&self, next_out: u64) -> Option<u64> {
        self.writer.wanted().filter(|number| *number < next_out && self.state != State::Closed)
    }

    /// Returns whether the wanted message is part of a resend.
    pub fn is_resending(&self) -> bool {
        self.writer.is_resending()
    }

    /// Writes a stored message if it is the wanted one, and returns whether it was.
    pub fn write(&mut self, stored: Stored<'_>, now: Now) -> bool {
        let is_resent = self.writer.is_resending();
        let is_wanted =
            self.state != State::Closed && self.writer.write(stored, &self.settings.route, now.wall_ns);
        if is_wanted {
            self.sent_ns = now.steady_ns;
            if !is_resent && self.settings.confirm_every_ns > 0 {
                self.delivery.on_written(stored, now.steady_ns);
            }
        }
        is_wanted
    }

    /// Returns the bytes to send.
    pub fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.writer.output)
    }

    fn step(&mut self, next_in: u64, cause: Option<&Message>, replies: Vec<Reply>) {
        self.step_of(StepKind::Plain, next_in, cause, replies);
    }

    fn step_of(&mut self, kind: StepKind, next_in: u64, cause: Option<&Message>, replies: Vec<Reply>) {
        if next_in > 0 {
            self.expected = next_in;
        }
        if !replies.is_empty() {
            self.sent_ns = self.now.steady_ns;
        }
        let received = cause.map(Message::without_secrets).unwrap_or_default();
        self.events.push_back(Event::Step(Step { kind, next_in, received, replies }));
    }

    /// Returns whether SendingTime is readable, and too far from our clock.
    fn is_untimely(&self, message: &Message) -> bool {
        let sending_ns = message.time_ns(tag::SENDING_TIME);
        sending_ns.is_some_and(|it| it.abs_diff(self.now.wall_ns) > self.settings.clock_tolerance_ns)
    }
}
