//! Checks that the hot path does not allocate, with an allocator that counts.

use crate::counting_allocator::allocated;
use crate::support::body_examples;
use crate::support::build::{self, CLUSTER, envelope, message_fields};
use sequencer_wire::{
    Body, Frames, NewTerm, NodeId, Position, Term, TermTable, decode_frame, decode_peer, encode_frame,
    encode_new_term, encode_peer, frame_bytes,
};

/// Returns the number of allocations that `run` makes on this thread.
fn allocations(run: impl FnOnce()) -> u64 {
    let before = allocated();
    run();
    allocated() - before
}

#[test]
fn frames_are_written_and_read_without_allocating() {
    let mut buffer = vec![0; 72 + 100 * frame_bytes(288)];
    let (payload, fields) = ([7; 288], message_fields());
    let mut table = TermTable::new();
    let count = allocations(|| {
        let start = NewTerm { term: Term(1), previous: Term::NONE, leader: NodeId(1) };
        let mut written = encode_new_term(&mut buffer, Position::START, start, 1).unwrap_or_default();
        while written < buffer.len() {
            let at = Position(written as u64);
            written += encode_frame(&mut buffer[written..], at, Term(1), &fields, &payload)
                .unwrap_or(usize::MAX >> 1);
        }
        assert_eq!(written, buffer.len());
        let mut found = 0;
        for frame in Frames::new(&buffer, Position::START, Term::NONE).flatten() {
            table.record(&frame);
            found += 1;
        }
        assert_eq!(found, 101);
    });
    assert_eq!(count, 0);
}

#[test]
fn refused_frames_allocate_nothing() {
    let bytes = build::frame(0, 1, &message_fields(), b"payload");
    let count = allocations(|| {
        assert!(decode_frame(&bytes, Position(8), Term(1)).is_err());
        assert!(decode_frame(&bytes[..20], Position(0), Term(1)).is_err());
        assert!(encode_frame(&mut [], Position(0), Term(1), &message_fields(), &[]).is_err());
    });
    assert_eq!(count, 0);
}

#[test]
fn peer_messages_are_written_into_room_and_read_without_allocating() {
    let mut buffer = Vec::with_capacity(1 << 16);
    let (steps, frames) = ([(1, 1); 32], [3; 336]);
    let count = allocations(|| {
        for kind in 0..12 {
            encode_peer(&mut buffer, &envelope(1, 2, 3), &build::peer(kind, [1, 2, 3, 4], &steps, &frames));
        }
        let mut rest = &buffer[..];
        while let Ok((_, _, taken)) = decode_peer(rest, CLUSTER) {
            rest = &rest[taken..];
        }
        assert!(rest.is_empty());
    });
    assert_eq!(count, 0);
}

#[test]
fn bodies_are_written_and_read_without_allocating() {
    let (good, mut buffer) = (body_examples::good(), [0; 1024]);
    let count = allocations(|| {
        for (_, body) in &good {
            let bytes = &mut buffer[..body.payload_bytes()];
            body.encode(bytes);
            assert_eq!(Body::decode(body.kind(), bytes).as_ref(), Ok(body));
            let end = bytes.len().saturating_sub(1);
            std::hint::black_box(Body::decode(body.kind(), &bytes[..end]).is_err());
        }
    });
    assert_eq!(count, 0);
}
