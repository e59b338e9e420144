//! State machine for `sequencer bench --echo native`, and the smallest example of one.

use crate::{BadState, Context, Failure, Handled, Message, Moment, Schema, StateMachine, Undecodable};

/// Schema of handled messages; equals `sequencer.service.echo.EchoMessage`.
pub const ECHO_MESSAGE: Schema = Schema { id: 4094, version: 1 };
/// Schema of the outputs, which have the payload of the message.
pub const ECHO_ANSWER: Schema = Schema { id: 4095, version: 1 };
/// Schema of the query for the number of messages; equals `sequencer.service.echo.EchoCount`.
pub const ECHO_COUNT: Schema = Schema { id: 4092, version: 1 };
/// Schema of the answer: a msgpack array with the number.
pub const ECHO_COUNTED: Schema = Schema { id: 4093, version: 1 };

/// Answers each message with the same payload, and counts the messages. It copies the payload without decoding it.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Echo {
    count: u64,
}

impl StateMachine for Echo {
    const NAME: &'static str = "Echo";
    const HANDLES: &'static [Handled] = &[Handled::only(ECHO_MESSAGE)];
    const ANSWERS: &'static [Handled] = &[Handled::only(ECHO_COUNT)];
    type Input<'a> = &'a [u8];

    fn new() -> Self {
        Self::default()
    }

    fn decode<'a>(message: &Message<'a>) -> Result<&'a [u8], Undecodable> {
        Ok(message.payload)
    }

    fn handle(&mut self, input: &[u8], ctx: &mut Context<'_>) -> Result<(), Failure> {
        self.count += 1;
        ctx.emit(ECHO_ANSWER, input);
        Ok(())
    }

    fn answer(&self, _: &[u8], _: &Moment, payload: &mut Vec<u8>) -> Result<Schema, Failure> {
        payload.extend([0x91, 0xcf]);
        payload.extend(self.count.to_be_bytes());
        Ok(ECHO_COUNTED)
    }

    fn save(&self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.count.to_le_bytes());
    }

    fn load(state: &[u8]) -> Result<Self, BadState> {
        match state.try_into() {
            Ok(bytes) => Ok(Self { count: u64::from_le_bytes(bytes) }),
            Err(_) => Err(BadState(format!("a count has 8 bytes, not {}", state.len()))),
        }
    }
}
