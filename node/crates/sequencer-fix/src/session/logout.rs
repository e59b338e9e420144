//! The ways in which a session ends.
//!
//! Our Logout follows a TestRequest if a message lacks its proof. The counterparty's Logout cannot replace the answer:
//! it may have crossed our last messages, and engines send it in spite of a gap.

use super::{LOGOUT_NS, Now, Reply, Session, State, StepKind};
use crate::Message;

impl Session {
    /// Asks the counterparty to log out. Its messages still count until it answers.
    pub fn log_out(&mut self, text: &str, now: Now) {
        self.now = now;
        match self.state {
            State::Active => {
                self.step(0, None, self.last_words(text));
                self.end(State::LoggingOut, text);
            }
            State::New | State::Opening => self.end(State::Closed, text),
            _ => {}
        }
    }

    /// Ends the session because the wanted message is unavailable. Nothing more is resent.
    pub fn give_up(&mut self, text: &str, now: Now) {
        self.now = now;
        self.writer.cancel_resends();
        if self.state == State::Active {
            self.fail(text.to_owned(), 0, None, None);
        }
    }

    /// Returns whether both sides have logged out, and only the answer to our TestRequest is missing.
    pub fn is_parting(&self) -> bool {
        self.state == State::Parting && self.writer.has_logged_out()
    }

    pub(super) fn confirm_logout(&mut self, next_in: u64, cause: Option<&Message>) {
        let replies = if self.state == State::Active { self.last_words("") } else { vec![] };
        self.step(next_in, cause, replies);
        let state = if self.delivery.lacks_proof() { State::Parting } else { State::Closing };
        self.end(state, "The counterparty has logged out.");
    }

    /// Reads a message behind the counterparty's Logout. Only a Heartbeat counts, and only in its turn.
    pub(super) fn receive_parting(&mut self, message: &Message, number: u64) {
        if number == self.expected && message.code() == b"0" {
            self.step(number + 1, Some(message), vec![]);
        }
        // An answer that is left unread would be a gap at the next Logon.
        let is_settled = self.writer.has_logged_out() && self.delivery.is_settled();
        // A request for a resend is not served any more, so no later answer can be trusted.
        if is_settled || message.code() == b"2" {
            self.state = State::Closing;
        }
    }

    fn last_words(&self, text: &str) -> Vec<Reply> {
        let question = self.delivery.lacks_proof().then(|| Reply::test_request(self.now.wall_ns));
        question.into_iter().chain([Reply::logout(text)]).collect()
    }

    /// Ends the session because of a fault of the counterparty, which the Logout explains.
    pub(super) fn fail(
        &mut self,
        text: String,
        next_in: u64,
        cause: Option<&Message>,
        reject: Option<Reply>,
    ) {
        let has_logged_out = matches!(self.state, State::LoggingOut | State::Parting);
        let replies = reject.into_iter().chain((!has_logged_out).then(|| Reply::logout(&text))).collect();
        let kind = if self.state == State::New { StepKind::Refusal } else { StepKind::Plain };
        self.step_of(kind, next_in, cause, replies);
        self.end(State::Closing, &text);
    }

    pub(super) fn end(&mut self, state: State, why: &str) {
        if self.farewell.is_empty() {
            why.clone_into(&mut self.farewell);
        }
        (self.state, self.deadline_ns) = (state, Some(self.now.steady_ns + LOGOUT_NS));
    }
}
