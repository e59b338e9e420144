//! A whole session with a counterparty that sends anything, and a log that takes each step at once or drops orders.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use sequencer_fix::{
    Event, Message, Now, Piece, Route, Rules, Session, Settings, Step, StepKind, Stored, check, read_int,
};

use crate::fuzz::bounded;
use crate::messages::{
    BODIES, DICTIONARY, Mutation, TIME, fields, frame, has_secret, mutate, parse, pick, pieces, with_secret,
};

/// Orders, orders that had waited behind a gap, resent messages, and ended connections, in all runs.
static SEEN: [AtomicU32; 4] = [const { AtomicU32::new(0) }; 4];

struct Run {
    settings: Settings,
    session: Session,
    now: Now,
    next_in: u64,
    /// MsgType and body of the outgoing numbers from 1.
    stored: Vec<(&'static [u8], Vec<u8>)>,
    /// Highest number that was written as an original.
    written: u64,
    /// The incoming number after the last step.
    certain_in: u64,
}

impl Run {
    fn new(options: u8) -> Self {
        let settings = Settings {
            route: Route {
                version: b"FIX.4.4".into(),
                sender: b"DESK".into(),
                target: b"ACME".into(),
                sub_ids: [
                    pick(&["", "FX", ""], options).into(),
                    pick(&["", "", "A", "A", ""], options).into(),
                ],
                has_microseconds: options & 1 > 0,
            },
            application_version: Vec::new(),
            message_bytes_max: 512,
            messages_per_s_max: pick(&[0, 0, 3, 1_000_000_000], options),
            clock_tolerance_ns: 120_000_000_000,
            rules: Rules { ignores_unknown: options & 4 > 0, ..Rules::default() },
            heartbeat_s: (0, 86_400),
            allows_reset: options & 24 > 0,
            restored_ns: if options >> 5 == 0 { TIME.1 } else { 0 },
            restored_below: 0,
            confirm_every_ns: 5_000_000_000,
        };
        let now = Now { wall_ns: TIME.1, steady_ns: 0 };
        let session = Session::new(settings.clone(), DICTIONARY.clone(), 1, 1, now);
        Self { settings, session, now, next_in: 1, stored: Vec::new(), written: 0, certain_in: 1 }
    }

    fn next_out(&self) -> u64 {
        self.stored.len() as u64 + 1
    }

    fn act(&mut self, (action, body, offset, mutations): &(u8, u8, u8, Vec<Mutation>)) {
        let number =
            self.next_in.saturating_add_signed(pick(&[0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 2, -1], *offset));
        let body = if body % 2 == 0 { BODIES[1] } else { pick(&BODIES, body / 2) };
        let mut message = fields(body, number);
        if number < self.next_in || offset >> 5 == 0 {
            message.splice(5..5, parse(&format!("43=Y|122={}", TIME.0)));
        }
        match action % 32 {
            0 | 1 => {
                self.now.steady_ns += u64::from(*offset) * 200_000_000;
                self.session.tick(self.next_out(), self.now);
            }
            2 => {
                self.next_in = self.certain_in;
                self.session.rewind(self.next_in);
            }
            3 if offset % 4 == 0 => self.session.log_out("Bye.", self.now),
            3 => self.session.excuse(u64::from(*offset) << 30, self.now),
            4 => self.session.feed(&frame(&message)[usize::from(offset % 32)..]),
            5..8 => self
                .session
                .feed(&frame(&with_secret(mutate(message, mutations), (*offset, mutations.len() as u8)))),
            8..20 => self.session.feed(&frame(&mutate(message, mutations))),
            _ => self.session.feed(&frame(&message)),
        }
        self.settle();
    }

    fn connect(&mut self, mutations: &[Mutation]) {
        let (next_in, next_out) = (self.next_in, self.next_out());
        self.certain_in = next_in;
        self.session = Session::new(self.settings.clone(), DICTIONARY.clone(), next_in, next_out, self.now);
        self.session.feed(&frame(&mutate(fields(BODIES[0], next_in), mutations)));
        self.settle();
    }

    fn settle(&mut self) {
        for count in 0.. {
            assert!(count < 1000, "the session never rests");
            self.write();
            match self.session.poll(self.now) {
                None => return,
                Some(Event::Garbled(_)) => {}
                Some(Event::Step(step)) => self.commit(step),
                Some(Event::Message(accepted)) => {
                    // Each order has the number that the log expects, so none is repeated or overtaken.
                    assert_eq!(accepted.number, self.next_in);
                    assert_eq!(accepted.message.get(34).and_then(read_int), Some(self.next_in as i64));
                    assert!(matches!(accepted.message.code(), b"D" | b"F" | b"8"));
                    assert_eq!(
                        [49, 56].map(|tag| accepted.message.get(tag)),
                        [Some(&b"ACME"[..]), Some(b"DESK")]
                    );
                    self.next_in += 1;
                    self.stored.push((b"8", b"11=a\x0139=0\x01".into()));
                    SEEN[usize::from(count > 0)].fetch_add(1, Relaxed);
                }
            }
        }
    }

    fn commit(&mut self, step: Step) {
        assert!(!has_secret(&step.received), "{}", step.received.escape_ascii());
        if step.kind == StepKind::Reset {
            assert!(self.settings.allows_reset);
            (self.next_in, self.stored, self.written) = (1, Vec::new(), 0);
        }
        assert!(step.next_in == 0 || step.next_in >= self.next_in, "the incoming number falls");
        self.next_in = self.next_in.max(step.next_in);
        self.certain_in = self.next_in;
        if step.kind != StepKind::Plain {
            self.session.open(self.next_out(), None);
        }
        self.stored.extend(step.replies.into_iter().map(|reply| (reply.code, reply.body.0)));
    }

    fn write(&mut self) {
        while let Some(number) = self.session.wanted(self.next_out()) {
            let (code, body) = &self.stored[number as usize - 1];
            assert!(self.session.write(Stored { number, count: 1, time_ns: TIME.1, code, body }, self.now));
        }
        let output = self.session.take_output();
        assert!(!has_secret(&output), "{}", output.escape_ascii());
        for piece in pieces([&output[..]], usize::MAX) {
            let Piece::Message(bytes) = piece else { panic!("{piece:?}") };
            let message = Message::read(bytes, &DICTIONARY);
            assert_eq!(
                check(&message, &DICTIONARY, Rules::default()).err(),
                None,
                "{}",
                output.escape_ascii()
            );
            let number = message.get(34).and_then(read_int).unwrap() as u64;
            if message.get(43).is_some() {
                SEEN[2].fetch_add(1, Relaxed);
            } else {
                assert!(number > self.written, "a number is repeated without PossDupFlag");
                self.written = number;
            }
        }
    }
}

#[test]
fn fuzz_orders_stay_in_order_and_all_replies_are_valid() {
    let target = bolero::check!().with_type::<(u8, Vec<(u8, u8, u8, Vec<Mutation>)>)>().with_max_len(1 << 16);
    bounded(target, 3000).for_each(|(options, actions)| {
        let mut run = Run::new(*options);
        run.connect(&[]);
        for action in actions {
            run.act(action);
            if run.session.ending().is_some() {
                SEEN[3].fetch_add(1, Relaxed);
                run.connect(if action.1 % 4 == 0 { &action.3 } else { &[] });
            }
        }
    });
    assert!(SEEN.iter().all(|count| count.load(Relaxed) > 20), "the runs are too tame: {SEEN:?}");
}
