//! Tests the injected bug of this crate: it has the documented effect, and none while it is inactive.
#![cfg(feature = "mutations")]

use crate::support::build::{frame, message_fields, new_term};
use sequencer_wire::mutations::{Bug, activate};
use sequencer_wire::{Position, Term, WireError, decode_frame};

#[test]
fn ghost_frames_verify_anywhere() {
    activate(Some(Bug::GhostFrames));
    let message = frame(64, 2, &message_fields(), b"ghost");
    let start = new_term(64, 4, 2, 1, 1);
    assert!(decode_frame(&message, Position(640), Term(3)).is_ok());
    assert!(decode_frame(&start, Position(640), Term(3)).is_ok(), "the predecessor is not compared");
    let back = decode_frame(&start, Position(640), Term(4));
    assert!(matches!(back, Err(WireError::BrokenChain { .. })), "a term never goes back, even then");

    activate(Some(Bug::AckBeforeDurable));
    assert!(decode_frame(&message, Position(64), Term(2)).is_err());
    activate(None);
    assert!(decode_frame(&start, Position(64), Term(2)).is_err());
    assert!(decode_frame(&new_term(64, 4, 2, 1, 1), Position(64), Term(2)).is_ok());
}
