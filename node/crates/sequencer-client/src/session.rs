//! State of one session: published records, records in flight, and the session's id, epoch and role.
//!
//! ```text
//!            leader is here            opened
//!   Away ------------------> Ready ---(open)---> Opening ---------> Open      (batches go out only here)
//!     ^                        ^                    |                |
//!     |                        +---- try again -----+-- expired -----+
//!     +------ the leader is gone, or says that it does not lead -----+        Over, Fenced: never left again
//! ```
//! 1. `publish` encodes a record into the window. A turn sends all unsent records as one batch.
//! 2. The leader acknowledges the oldest records first. Acknowledged records leave the window.
//! 3. When the leader is gone, all unacknowledged records count as unsent. The client opens the session again by its name and id, which fences off any
//!    requests that are still on the old connection. Then it sends the records again, oldest first, with their old sequences. The leader answers repeated
//!    records without admitting them again.
//!
//! Invariant: a record keeps its sequence for as long as it may have been sent, so it can be admitted once at most.
//! Invariant: a sequence is given to another record only after the leader refused the first one for good in the epoch that is open.

use sequencer_protocol::{Ask, BATCH_BYTES, BatchHead, BatchKind, Open, Record, encode_ask};
use sequencer_wire::{PAYLOAD_BYTES_MAX, Position};

use crate::error::ClientError;
use crate::refusals::PendingRefusal;
use crate::send_window::Window;
use crate::settings::SessionSettings;

const RETRY_NS_MIN: u64 = 5_000_000;
const RETRY_NS_MAX: u64 = 500_000_000;
/// Distance from the oldest batch tag whose refusals count to the newest; far more than can be in flight.
const TAGS_OPEN: u32 = 1 << 30;

/// State of a session; see the module's description.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Away,
    Ready,
    Opening,
    Open,
    Over,
    Fenced,
}

/// The frame that has opened a session.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Opening {
    pub(crate) position: Position,
    /// Sequence of the session's last message in front of it.
    pub(crate) last_sequence: u64,
}

/// A batch to send: its header, and the pieces that follow.
pub(crate) struct Outgoing<'a> {
    pub(crate) head: [u8; BATCH_BYTES],
    pub(crate) pieces: [&'a [u8]; 2],
}

/// See the module's description.
pub(crate) struct Session {
    pub(crate) settings: SessionSettings,
    pub(crate) timeout_ns: u64,
    pub(crate) state: State,
    pub(crate) window: Window,
    /// Id of the session; 0 if it was never opened.
    pub(crate) id: u32,
    pub(crate) epoch: u32,
    /// The newest opening by this client.
    pub(crate) opening: Opening,
    /// Role epoch that batches carry; 0 while the session does not hold the role of its group.
    pub(crate) role_epoch: u32,
    /// Next role epoch; takes effect as soon as no record of the current one is in flight.
    pub(crate) wanted_role: u32,
    /// Added to a record's number to get its sequence.
    pub(crate) base: u64,
    /// Number after the last record that was ever sent.
    pub(crate) sent_end: u64,
    /// First batch tag whose refusals count; refusals of earlier batches are obsolete.
    pub(crate) first_tag: u32,
    pub(crate) open_tag: Option<u32>,
    pub(crate) close_tag: Option<u32>,
    pub(crate) keep_alive_tag: Option<u32>,
    /// Openings whose replies were lost. Each may have raised the epoch, or may still do so until `doubt_until_ns`.
    pub(crate) doubts: u32,
    pub(crate) doubt_until_ns: u64,
    /// Time of the last request to the leader in the open epoch.
    pub(crate) spoke_ns: u64,
    /// Time before which nothing is retried.
    pub(crate) retry_ns: u64,
    pub(crate) retries: u32,
    pub(crate) pending_refusal: Option<PendingRefusal>,
    pub(crate) is_closing: bool,
}

impl Session {
    /// Creates a session that is opened as soon as a leader is found; `next` is the number of the next record.
    pub(crate) fn new(settings: SessionSettings, next: u64) -> Self {
        Self {
            timeout_ns: u64::try_from(settings.timeout.as_nanos()).unwrap_or(u64::MAX),
            state: State::Away,
            window: Window::new(settings.window_messages, settings.window_bytes, next),
            id: settings.resume,
            epoch: settings.ended_epoch,
            opening: Opening::default(),
            role_epoch: 0,
            wanted_role: 0,
            base: 0,
            sent_end: next,
            first_tag: 0,
            open_tag: None,
            close_tag: None,
            keep_alive_tag: None,
            doubts: 0,
            doubt_until_ns: 0,
            spoke_ns: 0,
            retry_ns: 0,
            retries: 0,
            pending_refusal: None,
            is_closing: settings.ended_epoch != 0,
            settings,
        }
    }

    /// Whether a connection to the leader is needed.
    pub(crate) fn is_alive(&self) -> bool {
        !matches!(self.state, State::Over | State::Fenced)
    }

    /// Whether this client has opened the session before.
    pub(crate) fn was_open(&self) -> bool {
        self.epoch > 0
    }

    /// Epoch that batches carry.
    pub(crate) fn batch_epoch(&self) -> u32 {
        if self.settings.group == 0 { self.epoch } else { self.role_epoch }
    }

    /// Adds a record to the window; `service` is the queried service, or 0.
    ///
    /// # Errors
    /// Any [`ClientError`] of sessions. The session is unchanged.
    #[inline]
    pub(crate) fn publish(
        &mut self,
        record: &Record<'_>,
        service: u32,
        payload_bytes_max: usize,
    ) -> Result<u64, ClientError> {
        let bytes = record.payload.len();
        let limit_bytes = payload_bytes_max.min(self.window.payload_bytes_max).min(PAYLOAD_BYTES_MAX);
        if !self.is_alive() || self.is_closing || bytes > limit_bytes || self.settings.group != 0 {
            self.check_publish(bytes, limit_bytes)?;
        }
        self.window.push(record, service).ok_or_else(|| ClientError::WindowFull {
            messages: self.window.len(),
            bytes: self.window.bytes(),
            limit_messages: self.settings.window_messages,
            limit_bytes: self.settings.window_bytes,
        })
    }

    #[cold]
    fn check_publish(&self, bytes: usize, limit_bytes: usize) -> Result<(), ClientError> {
        match self.state {
            State::Over => return Err(ClientError::NoSession),
            State::Fenced => return Err(ClientError::Fenced { session: self.id, epoch: self.epoch }),
            _ if self.is_closing => return Err(ClientError::Closing),
            _ => {}
        }
        if bytes > limit_bytes {
            return Err(ClientError::TooLarge { bytes, limit_bytes });
        }
        let has_role = self.role_epoch != 0 && self.role_epoch == self.wanted_role;
        if self.settings.group != 0 && !has_role {
            return Err(ClientError::NoRole { group: self.settings.group });
        }
        Ok(())
    }

    /// Prepares to open the session at the current leader, for the first time or again.
    pub(crate) fn leader_here(&mut self) {
        if self.is_alive() {
            self.void_answers();
            // A session that is only closed is open already.
            self.state = if self.settings.ended_epoch == 0 { State::Ready } else { State::Open };
        }
    }

    /// Waits for the next leader. Acknowledgements of the last one still count.
    pub(crate) fn leader_away(&mut self) {
        if self.is_alive() {
            self.void_answers();
            self.state = State::Away;
        }
    }

    /// Stops waiting for replies. Sent records count as unsent once the session is open again.
    fn void_answers(&mut self) {
        if self.open_tag.take().is_some() {
            self.doubts += 1;
            self.doubt_until_ns = u64::MAX;
        }
        self.keep_alive_tag = None;
        self.close_tag = None;
        self.pending_refusal = None;
    }

    /// Appends the requests that are due, except batches.
    pub(crate) fn ask(&mut self, into: &mut Vec<u8>, tags: &mut u32, now_ns: u64) {
        match self.state {
            State::Ready if now_ns >= self.retry_ns => {
                let open = Open {
                    name: &self.settings.name,
                    group: self.settings.group,
                    timeout_ns: self.timeout_ns,
                    resume: self.id,
                    epoch: self.epoch,
                };
                self.open_tag = Some(send(into, tags, &Ask::Open(open)));
                self.state = State::Opening;
            }
            State::Open if self.is_closing && self.window.len() == 0 && self.close_tag.is_none() => {
                let close = Ask::Close { session: self.id, epoch: self.epoch };
                self.close_tag = Some(send(into, tags, &close));
            }
            State::Open if now_ns >= self.keep_alive_due_ns() && self.keep_alive_tag.is_none() => {
                let sign = Ask::KeepAlive { session: self.id, epoch: self.epoch };
                self.keep_alive_tag = Some(send(into, tags, &sign));
                self.spoke_ns = now_ns;
            }
            _ => {}
        }
    }

    /// Next batch to send; its records count as sent.
    #[inline]
    pub(crate) fn next_batch(&mut self, tags: &mut u32, now_ns: u64) -> Option<Outgoing<'_>> {
        let may_send = self.state == State::Open && now_ns >= self.retry_ns && self.pending_refusal.is_none();
        if !may_send || (self.settings.group != 0 && self.role_epoch != self.wanted_role) {
            return None;
        }
        let part = self.window.take_part()?;
        self.sent_end = self.sent_end.max(self.window.unsent());
        self.spoke_ns = now_ns;
        let tag = next_tag(tags);
        // Tags wrap around. Requests with such old tags were answered long ago.
        if tag.wrapping_sub(self.first_tag) > TAGS_OPEN {
            self.first_tag = tag.wrapping_sub(TAGS_OPEN / 2);
        }
        let head = BatchHead {
            kind: BatchKind::Publish,
            tag,
            source: self.id,
            epoch: self.batch_epoch(),
            first: part.first.wrapping_add(self.base),
            count: part.count,
            extra: part.service,
        };
        let pieces = self.window.pieces(&part);
        Some(Outgoing { head: head.seal(&pieces), pieces })
    }

    /// Whether the leader owes a reply.
    pub(crate) fn is_waiting(&self) -> bool {
        match self.state {
            State::Opening => true,
            State::Open => {
                self.window.unsent() > self.window.oldest()
                    || self.keep_alive_tag.is_some()
                    || self.close_tag.is_some()
            }
            _ => false,
        }
    }

    /// Schedules a retry; the delay grows with each one.
    pub(crate) fn retry_later(&mut self, now_ns: u64) {
        self.retry_ns = now_ns + (RETRY_NS_MIN << self.retries.min(7)).min(RETRY_NS_MAX);
        self.retries += 1;
    }

    fn keep_alive_due_ns(&self) -> u64 {
        self.spoke_ns.saturating_add(self.timeout_ns / 3)
    }

    /// Next deadline of [`Self::ask`] or [`Self::next_batch`], in ns.
    pub(crate) fn due_ns(&self, now_ns: u64) -> u64 {
        match self.state {
            State::Ready => self.retry_ns,
            State::Open => {
                let keep_alive =
                    if self.keep_alive_tag.is_none() { self.keep_alive_due_ns() } else { u64::MAX };
                // Records that may be sent now wait for the socket, not for a deadline.
                if self.retry_ns > now_ns { keep_alive.min(self.retry_ns) } else { keep_alive }
            }
            _ => u64::MAX,
        }
    }
}

/// Returns the next tag; 0 is never used.
pub(crate) fn next_tag(tags: &mut u32) -> u32 {
    *tags = tags.wrapping_add(1).max(1);
    *tags
}

/// Encodes a request with a new tag, and returns the tag.
pub(crate) fn send(into: &mut Vec<u8>, tags: &mut u32, ask: &Ask<'_>) -> u32 {
    let tag = next_tag(tags);
    encode_ask(into, tag, ask);
    tag
}
