//! The ways in which a session ends.
//!
//! Our own Logout follows a TestRequest if a message lacks its proof. The counterparty's Logout cannot replace the
//! answer: it may have crossed ours, and engines answer a Logout in spite of a gap.

use super::{LOGOUT_NS, Now, Reply, Session, State, StepKind};
use crate::Message;

/// What a session that has logged out still waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaited {
    /// The counterparty's Logout.
    Logout,
    /// The answer to the TestRequest in front of our Logout.
    Proof,
    /// The end of the connection, behind our answer to the counterparty's Logout.
    End,
}

impl Session {
    /// Asks the counterparty to log out. Its messages still count until it answers.
    pub fn log_out(&mut self, text: &str, now: Now) {
        self.ask_to_log_out(State::LoggingOut, text, now);
    }

    /// The same, but no further order counts. The counterparty resends them after its next Logon.
    pub fn pass_on(&mut self, text: &str, now: Now) {
        self.ask_to_log_out(State::Parting(Awaited::Logout), text, now);
    }

    /// Ends the session because the wanted message is unavailable. Nothing more is resent.
    pub fn give_up(&mut self, text: &str, now: Now) {
        self.now = now;
        self.writer.cancel_resends();
        match self.state {
            State::Active => self.fail(text.to_owned(), 0, None, None),
            State::LoggingOut | State::Parting(_) => self.state = State::Closing,
            _ => {}
        }
    }

    /// States that the connection has ended, and whether the counterparty has taken all bytes.
    pub fn on_end(&mut self, has_taken_all: bool) {
        let is_written = self.writer.has_logged_out() && self.writer.output.is_empty();
        if has_taken_all && is_written && self.state == State::Parting(Awaited::End) {
            self.delivery.on_all_read(self.writer.last_written());
        }
        self.events.clear();
        self.end(State::Closed, "The connection was lost.");
    }

    /// Returns whether our answer to a Logout is written, and the counterparty should now end the connection.
    pub fn awaits_end(&self) -> bool {
        self.state == State::Parting(Awaited::End) && self.writer.has_logged_out()
    }

    fn ask_to_log_out(&mut self, state: State, text: &str, now: Now) {
        self.now = now;
        match self.state {
            State::Active => {
                let question = self.delivery.lacks_proof().then(|| Reply::test_request(now.wall_ns));
                self.step(0, None, question.into_iter().chain([Reply::logout(text)]).collect());
                self.end(state, text);
            }
            State::New | State::Opening => self.end(State::Closed, text),
            _ => {}
        }
    }

    pub(super) fn confirm_logout(&mut self, next_in: u64, cause: Option<&Message>) {
        let awaited = if self.state == State::Active { Awaited::End } else { Awaited::Proof };
        self.close("The counterparty has logged out.", next_in, cause, vec![Reply::logout("")]);
        self.part(awaited);
    }

    /// Reads a message behind our Logout. Only a Heartbeat or a Logout counts, and only in its turn.
    pub(super) fn receive_parting(&mut self, message: &Message, number: u64, awaited: Awaited) {
        if number == self.expected && matches!(message.code(), b"0" | b"5") {
            self.step(number + 1, Some(message), vec![]);
        }
        match (message.code(), awaited) {
            (b"2" | b"A", _) => self.state = State::Closing,
            (b"5", Awaited::Logout) => self.part(Awaited::Proof),
            (_, Awaited::Logout) => {}
            _ => self.part(awaited),
        }
    }

    fn part(&mut self, awaited: Awaited) {
        self.state = if self.delivery.lacks_proof() { State::Parting(awaited) } else { State::Closing };
    }

    /// Ends the session because of a fault of the counterparty, which the Logout explains.
    pub(super) fn fail(
        &mut self,
        text: String,
        next_in: u64,
        cause: Option<&Message>,
        reject: Option<Reply>,
    ) {
        self.close(&text, next_in, cause, reject.into_iter().chain([Reply::logout(&text)]).collect());
    }

    /// Ends the session with a last step. Its Logout is left out if the session has one already.
    fn close(&mut self, why: &str, next_in: u64, cause: Option<&Message>, mut replies: Vec<Reply>) {
        if matches!(self.state, State::LoggingOut | State::Parting(_)) {
            replies.retain(|reply| !reply.is_logout());
        }
        let kind = if self.state == State::New { StepKind::Refusal } else { StepKind::Plain };
        self.step_of(kind, next_in, cause, replies);
        self.end(State::Closing, why);
    }

    pub(super) fn end(&mut self, state: State, why: &str) {
        if self.farewell.is_empty() {
            why.clone_into(&mut self.farewell);
        }
        (self.state, self.deadline_ns) = (state, Some(self.now.steady_ns + LOGOUT_NS));
    }
}
