//! The Logon at the beginning of a connection, or within it to reset the numbers.
//!
//! Engines put all kinds of fields into a Logon, so only those that decide something are checked.

use super::gap::{Early, Gap};
use super::{Reply, SECOND_NS, Session, State, StepKind};
use crate::{Message, tag};

impl Session {
    pub(super) fn log_on(&mut self, message: Message, number: u64) {
        let heartbeat_s = match self.check_logon(&message, number) {
            Ok(heartbeat_s) => heartbeat_s,
            Err(text) => return self.fail(text, 0, Some(&message), None),
        };
        let is_reset = message.is_set(tag::RESET_SEQ_NUM_FLAG);
        let expected_by_peer = message.count(tag::NEXT_EXPECTED_MSG_SEQ_NUM);
        if is_reset {
            (self.expected, self.gap, self.settings.restored_ns) = (1, Gap::default(), 0);
        }
        // A lower number shows that the counterparty has reset its numbers since, so what follows is new.
        if self.settings.restored_below == 0 || number < self.settings.restored_below {
            self.settings.restored_below = number;
        }
        let next_in = if number == self.expected { number + 1 } else { self.expected };
        let reply = Reply::with(b"A", |body| {
            body.count(tag::ENCRYPT_METHOD, 0).count(tag::HEART_BT_INT, heartbeat_s);
            if is_reset {
                body.text(tag::RESET_SEQ_NUM_FLAG, b"Y");
            }
            if expected_by_peer.is_some() {
                body.count(tag::NEXT_EXPECTED_MSG_SEQ_NUM, next_in);
            }
            match self.settings.application_version.as_slice() {
                [] => body,
                version => body.text(tag::DEFAULT_APPL_VER_ID, version),
            }
        });
        let kind = if is_reset { StepKind::Reset } else { StepKind::Logon(number) };
        let mut replies = vec![reply];
        // A reply that states our next number takes the place of a ResendRequest. Otherwise that follows in the same
        // step, so that no report gets in front of it: the caller may keep reports back until the gap is filled.
        if next_in <= number && expected_by_peer.is_none() {
            replies.push(Reply::resend_request(next_in));
        }
        self.step_of(kind, next_in, Some(&message), replies);
        if next_in <= number {
            self.gap.keep(number, Early { message, excess: None, is_done: true });
            self.gap.ask(next_in, self.now.steady_ns);
        }
        (self.state, self.heartbeat_ns) = (State::Opening, heartbeat_s * SECOND_NS);
        self.writer.begin(expected_by_peer.filter(|first| !is_reset && *first > 0));
        self.rate.exempt(number);
    }

    /// Returns HeartBtInt, or the text of the Logout.
    fn check_logon(&self, message: &Message, number: u64) -> Result<u64, String> {
        let is_reset = message.is_set(tag::RESET_SEQ_NUM_FLAG);
        let version = self.settings.application_version.as_slice();
        let expected_by_peer = message.count(tag::NEXT_EXPECTED_MSG_SEQ_NUM).filter(|_| !is_reset);
        let is_new = |found: &[u8]| !found.is_empty() && Some(found) != message.get(tag::PASSWORD);
        let (least_s, most_s) = self.settings.heartbeat_s;
        Err(if message.code() != b"A" {
            "The first message must be a Logon.".to_owned()
        } else if let Err(fault) = message.fields() {
            fault.describe(&self.dictionary)
        } else if message.time_ns(tag::SENDING_TIME).is_none() || self.is_untimely(message) {
            self.untimely_text()
        } else if message.count(tag::ENCRYPT_METHOD) != Some(0) {
            "EncryptMethod (98) must be 0.".to_owned()
        } else if !version.is_empty() && message.get(tag::DEFAULT_APPL_VER_ID) != Some(version) {
            format!("DefaultApplVerID (1137) must be {}.", version.escape_ascii())
        } else if [tag::NEW_PASSWORD, tag::ENCRYPTED_NEW_PASSWORD]
            .into_iter()
            .filter_map(|it| message.get(it))
            .any(is_new)
        {
            "A Logon cannot change the password. Omit NewPassword (925), and contact us.".to_owned()
        } else if is_reset && !self.settings.allows_reset {
            "ResetSeqNumFlag (141) is not allowed in this session.".to_owned()
        } else if is_reset && number != 1 {
            format!("A Logon with ResetSeqNumFlag (141) must have the number 1, not {number}.")
        } else if !is_reset && number < self.expected {
            self.too_low_text(number)
        } else if let Some(found) = expected_by_peer.filter(|found| *found > self.first_out) {
            format!("NextExpectedMsgSeqNum (789) is {found}, but our next number is {}.", self.first_out)
        } else {
            let heartbeat_s =
                message.count(tag::HEART_BT_INT).filter(|found| (least_s..=most_s).contains(found));
            return heartbeat_s.ok_or_else(|| format!("HeartBtInt (108) must be {least_s} to {most_s}."));
        })
    }
}
