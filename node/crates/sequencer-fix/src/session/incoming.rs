//! What an incoming message does. It is checked in this order:
//!
//! 1. Version, ids and time. A message that fails here belongs to no healthy session, which therefore ends.
//! 2. Its number. A low one is a duplicate or ends the session, and a high one waits.
//! 3. Its content, when its turn has come. A fault uses up the number, gets a Reject, and leaves the session open.

use super::gap::Early;
use super::{Accepted, Event, LOGOUT_NS, Reply, SECOND_NS, Session, State};
use crate::{Fault, Item, Message, Reason, check, tag};

/// Higher numbers are refused, so that no sum overflows.
const NUMBER_MAX: u64 = 1 << 62;
/// EndSeqNo for "all" before FIX 4.2, whose engines may still send it. After a restore, our numbers are higher.
const OLD_INFINITY: u64 = 999_999;
const LOGOUT_TEXT_BYTES_MAX: usize = 200;
/// BusinessRejectReason (380) for a cause that has no value of its own in all versions.
const OTHER: u64 = 0;

impl Session {
    /// `excess` is the size of a message that was too large; `bytes` is then only its header.
    pub(super) fn receive(&mut self, bytes: Vec<u8>, excess: Option<usize>) {
        (self.received_ns, self.is_tested) = (self.now.steady_ns, false);
        let message = Message::read(bytes, &self.dictionary);
        let route = &self.settings.route;
        if message.get(tag::BEGIN_STRING) != Some(&route.version) {
            let text = format!("BeginString (8) must be {}.", route.version.escape_ascii());
            return self.fail(text, 0, Some(&message), None);
        }
        let Some(number) = message.count(tag::MSG_SEQ_NUM).filter(|number| *number <= NUMBER_MAX) else {
            return self.fail("MsgSeqNum (34) is missing or invalid.".to_owned(), 0, Some(&message), None);
        };
        let ids = [(tag::SENDER_COMP_ID, &route.target), (tag::TARGET_COMP_ID, &route.sender)];
        let foreign = ids.into_iter().find(|(tag, id)| message.get(*tag).is_some_and(|found| found != *id));
        // These say something about the counterparty, whatever their number is.
        match message.code() {
            b"0" => self.delivery.on_answer(message.get(tag::TEST_REQ_ID).unwrap_or_default()),
            b"2" => self.delivery.on_gap(),
            b"5" => {
                let text = message.get(tag::TEXT).unwrap_or_default();
                self.logout_text = text[..text.len().min(LOGOUT_TEXT_BYTES_MAX)].escape_ascii().to_string();
            }
            _ => {}
        }
        let is_reset = message.code() == b"A" && message.is_set(tag::RESET_SEQ_NUM_FLAG);
        if self.state == State::New {
            self.log_on(message, number);
        } else if self.state == State::Parting {
            self.receive_parting(&message, number);
        } else if let Some((tag, _)) = foreign {
            let fault = Reason::WrongCompId.at(tag);
            self.reject_and_fail(&message, number, fault, fault.describe(&self.dictionary));
        } else if self.is_untimely(&message) {
            self.reject_and_fail(
                &message,
                number,
                Reason::WrongTime.at(tag::SENDING_TIME),
                self.untimely_text(),
            );
        } else if is_reset && self.state == State::Active {
            self.log_on(message, number);
        } else if message.code() == b"4" && !message.is_set(tag::GAP_FILL_FLAG) {
            self.reset_sequence(&message, excess);
        } else if number < self.expected {
            self.receive_late(&message, number);
        } else if number > self.expected {
            self.receive_early(message, number, excess);
        } else {
            self.process(message, excess);
        }
    }

    fn receive_late(&mut self, message: &Message, number: u64) {
        if message.is_set(tag::POSS_DUP_FLAG) {
            self.check_duplicate(message, number);
        } else if message.code() == b"5" {
            self.confirm_logout(0, Some(message));
        } else {
            self.fail(self.too_low_text(number), 0, Some(message), None);
        }
    }

    fn receive_early(&mut self, message: Message, number: u64, excess: Option<usize>) {
        // Both sides may have a gap. If each waited for its own resend, neither would get one.
        let is_done = message.code() == b"2"
            && self.validate(&message, excess).is_ok()
            && self.resend(&message).is_ok();
        if message.code() == b"5" {
            self.logout_number = Some(number);
            self.deadline_ns.get_or_insert(self.now.steady_ns + LOGOUT_NS);
        }
        self.gap.keep(number, Early { message, excess, is_done });
    }

    pub(super) fn process_early(&mut self, early: Early) {
        match early {
            Early { is_done: false, message, excess } => self.process(message, excess),
            // A Logon is in the log already.
            Early { message, .. } => {
                self.step(self.expected + 1, Some(&message).filter(|it| it.code() != b"A"), vec![])
            }
        }
    }

    /// Processes the message with the expected number.
    fn process(&mut self, message: Message, excess: Option<usize>) {
        let (number, next) = (self.expected, self.expected + 1);
        match message.code() {
            // Whatever is wrong with these, a reject of a reject could go back and forth for ever.
            b"3" | b"j" => return self.step(next, Some(&message), vec![]),
            b"5" => {
                return self.confirm_logout(next, Some(&message));
            }
            _ if message.is_set(tag::POSS_DUP_FLAG) && !self.check_duplicate(&message, number) => return,
            _ => {}
        }
        let items = match self.validate(&message, excess) {
            Ok(items) => items,
            Err(reject) => return self.step(self.counted(&message, number), Some(&message), vec![reject]),
        };
        let reply = match message.code() {
            b"0" => None,
            b"1" => Some(Reply::heartbeat(message.get(tag::TEST_REQ_ID))),
            b"2" => self.resend(&message).err(),
            b"4" => return self.reset_sequence(&message, excess),
            b"A" => Some(Reply::reject(
                &message,
                Reason::WrongValue.at(tag::MSG_TYPE),
                "The session is logged on.",
            )),
            _ => match self.refusal(&message, number) {
                Some(text) => Some(Reply::business_reject(&message, OTHER, text.as_bytes())),
                None => {
                    self.expected = next;
                    if self.settings.confirm_every_ns > 0 {
                        self.delivery.on_order();
                    }
                    return self.events.push_back(Event::Message(Accepted { number, message, items }));
                }
            },
        };
        self.step(next, Some(&message), reply.into_iter().collect());
    }

    /// Returns why a valid application message must not be executed.
    fn refusal(&mut self, message: &Message, number: u64) -> Option<String> {
        let settings = &self.settings;
        // The lost cluster has accepted only messages whose time was within the tolerance.
        let lost_until_ns = settings.restored_ns.saturating_add_unsigned(settings.clock_tolerance_ns);
        let is_old = || message.time_ns(tag::ORIG_SENDING_TIME).is_none_or(|it| it <= lost_until_ns);
        if settings.restored_ns > 0 && number < settings.restored_below && is_old() {
            Some("The system was restored to a time before this message. It has no effect, whatever was reported.".into())
        } else if !self.rate.admits(number, self.now.steady_ns) {
            Some(format!("The limit of {} messages per second is exceeded.", settings.messages_per_s_max))
        } else {
            None
        }
    }

    fn validate(&self, message: &Message, excess: Option<usize>) -> Result<Vec<Item>, Reply> {
        if let Some(bytes) = excess {
            let text =
                format!("The message has {bytes} bytes; the limit is {}.", self.settings.message_bytes_max);
            return Err(Reply::reject(message, Reason::WrongValue.at(tag::BODY_LENGTH), &text));
        }
        let agreed = self.settings.application_version.as_slice();
        if !agreed.is_empty() && message.get(tag::APPL_VER_ID).is_some_and(|found| found != agreed) {
            return Err(self.reject(message, Reason::WrongVersion.at(tag::APPL_VER_ID)));
        }
        check(message, &self.dictionary, self.settings.rules).map_err(|it| self.reject(message, it))
    }

    /// Returns whether the OrigSendingTime of a possible duplicate is in order. If not, it has dealt with the message.
    fn check_duplicate(&mut self, message: &Message, number: u64) -> bool {
        let times = message.time_ns(tag::ORIG_SENDING_TIME).zip(message.time_ns(tag::SENDING_TIME));
        if times.is_some_and(|(original_ns, sending_ns)| original_ns > sending_ns) {
            let text = "OrigSendingTime (122) is later than SendingTime (52).".to_owned();
            self.reject_and_fail(message, number, Reason::WrongTime.at(tag::ORIG_SENDING_TIME), text);
        } else if message.get(tag::ORIG_SENDING_TIME).is_none() && message.code() != b"4" {
            let reject = self.reject(message, Reason::MissingTag.at(tag::ORIG_SENDING_TIME));
            self.step(self.counted(message, number), Some(message), vec![reject]);
        } else {
            return true;
        }
        false
    }

    fn resend(&mut self, request: &Message) -> Result<(), Reply> {
        let written = self.writer.last_written();
        let first = request.count(tag::BEGIN_SEQ_NO).filter(|first| (1..=written).contains(first));
        let Some(first) = first else {
            let text = format!("BeginSeqNo (7) must be 1 to {written}.");
            return Err(Reply::reject(request, Reason::WrongValue.at(tag::BEGIN_SEQ_NO), &text));
        };
        match request.count(tag::END_SEQ_NO) {
            Some(0) => self.writer.resend(first, written),
            Some(OLD_INFINITY) if self.settings.route.version == b"FIX.4.2" => {
                self.writer.resend(first, written)
            }
            Some(last) if last >= first => self.writer.resend(first, last.min(written)),
            _ => return Err(self.reject(request, Reason::WrongValue.at(tag::END_SEQ_NO))),
        }
        Ok(())
    }

    /// Processes a SequenceReset: a gap fill in its turn, or another one at once.
    ///
    /// NewSeqNo may be the expected number. QuickFIX/J ends a resend for NextExpectedMsgSeqNum with such a gap fill.
    fn reset_sequence(&mut self, message: &Message, excess: Option<usize>) {
        match self.validate(message, excess).and_then(|_| self.new_number(message)) {
            Ok(new) => self.step(new, Some(message), vec![]),
            Err(reject) => self.step(0, Some(message), vec![reject]),
        }
    }

    fn new_number(&self, message: &Message) -> Result<u64, Reply> {
        let least = self.expected;
        message.count(tag::NEW_SEQ_NO).filter(|new| (least..=NUMBER_MAX).contains(new)).ok_or_else(|| {
            let text = format!("NewSeqNo (36) must be at least {least}.");
            Reply::reject(message, Reason::WrongValue.at(tag::NEW_SEQ_NO), &text)
        })
    }

    fn reject(&self, message: &Message, fault: Fault) -> Reply {
        Reply::reject(message, fault, &fault.describe(&self.dictionary))
    }

    fn reject_and_fail(&mut self, message: &Message, number: u64, fault: Fault, text: String) {
        let reject = Reply::reject(message, fault, &text);
        self.fail(text, self.counted(message, number), Some(message), Some(reject));
    }

    /// Returns `Step::next_in` for a rejected message: it uses up its number only in its turn.
    ///
    /// A SequenceReset uses up none. It may only borrow the number of an order, which would then pass for a duplicate.
    fn counted(&self, message: &Message, number: u64) -> u64 {
        if number == self.expected && message.code() != b"4" { number + 1 } else { 0 }
    }

    pub(super) fn untimely_text(&self) -> String {
        let tolerance_s = self.settings.clock_tolerance_ns / SECOND_NS;
        format!("SendingTime (52) must be in UTC, and within {tolerance_s} s of our clock.")
    }

    /// Engines read the expected number from this wording.
    pub(super) fn too_low_text(&self, number: u64) -> String {
        format!("MsgSeqNum too low, expecting {} but received {number}", self.expected)
    }
}
