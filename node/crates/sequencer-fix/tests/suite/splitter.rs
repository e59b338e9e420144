//! Streams of messages and garbage, in packets of any size.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use sequencer_fix::{Garble, Piece, read_int};

use crate::fuzz::bounded;
use crate::messages::{BODIES, Mutation, fields, frame, mutate, pick, pieces};

const LIMIT: usize = 512;

/// A message, which may be too large, and what the network does to it.
type Part = (u8, Vec<Mutation>, Mutation);

fn stream(parts: &[Part]) -> Vec<u8> {
    let damaged = |(body, mutations, (kind, at, byte)): &Part| {
        let mut bytes = frame(&mutate(fields(pick(&BODIES, *body), 1), mutations));
        let at = usize::from(*at) % bytes.len();
        match kind % 10 {
            0 => bytes.truncate(at),
            1 => bytes[at] = *byte,
            2 => bytes.insert(at % 16, b'0' + byte % 10),
            3 => drop(bytes.drain(..at)),
            _ => {}
        }
        bytes
    };
    parts.iter().take(8).flat_map(damaged).collect()
}

fn without_garbage(mut pieces: Vec<Piece>) -> Vec<Piece> {
    // Only the number of these reports may depend on the packets.
    pieces.retain(|piece| *piece != Piece::Garbled(Garble::Beginning));
    pieces
}

#[test]
fn fuzz_pieces_do_not_depend_on_packets() {
    bounded(bolero::check!().with_type::<(Vec<Part>, u8)>(), 3000).for_each(|(parts, size)| {
        let bytes = stream(parts);
        let whole = without_garbage(pieces([&bytes[..]], LIMIT));
        for size in [1, 2 + usize::from(*size)] {
            assert_eq!(without_garbage(pieces(bytes.chunks(size), LIMIT)), whole);
        }
        for piece in whole {
            match piece {
                Piece::Message(bytes) => assert!(bytes.len() <= LIMIT),
                Piece::TooLarge { head, bytes } => assert!(head.len() <= LIMIT && bytes > LIMIT),
                Piece::Garbled(_) => {}
            }
        }
    });
}

#[test]
fn fuzz_each_intact_message_is_one_piece() {
    bounded(bolero::check!().with_type::<Vec<(u8, Vec<Mutation>)>>(), 1000).for_each(|parts| {
        let sent = parts.iter().take(8).map(|(body, it)| frame(&mutate(fields(pick(&BODIES, *body), 1), it)));
        let sent: Vec<_> = sent.collect();
        let found = pieces(sent.concat().chunks(100), LIMIT);
        assert_eq!(found.len(), sent.len());
        for (piece, sent) in found.iter().zip(&sent) {
            match piece {
                Piece::Message(bytes) => assert_eq!(bytes, sent),
                Piece::TooLarge { head, bytes } => assert!(sent.starts_with(head) && *bytes == sent.len()),
                Piece::Garbled(why) => panic!("{why}"),
            }
        }
    });
}

/// Returns whether a BodyLength in the garbage takes later messages for its body: it exceeds the limit, or ends at a
/// checksum by chance. The session then asks for a resend.
fn swallows(stream: &[u8], garbage_bytes: usize, limit: usize) -> bool {
    (0..garbage_bytes).filter(|at| stream[*at..].starts_with(b"\x019=")).any(|at| {
        let digits = stream[at + 3..].split(|byte| *byte == 1).next().unwrap();
        let length = read_int(digits).map_or(0, |length| length.unsigned_abs() as usize);
        let end = at + 4 + digits.len() + length;
        length + 64 > limit || (end >= garbage_bytes && stream[end..].starts_with(b"10="))
    })
}

#[test]
fn fuzz_messages_behind_garbage_are_found() {
    const LARGE_LIMIT: usize = 1 << 14;
    let good: Vec<_> = (2..300).map(|number| frame(&fields("35=D|11=a|54=1", number))).collect();
    let (tail, good) = (good.concat(), good.into_iter().map(Piece::Message).collect::<Vec<_>>());
    let checked = AtomicU32::new(0);
    bounded(bolero::check!().with_type::<(Vec<Part>, Vec<u8>)>(), 500).for_each(|(parts, noise)| {
        let bytes = [&noise[..], &stream(parts), &tail].concat();
        if !swallows(&bytes, bytes.len() - tail.len(), LARGE_LIMIT) {
            // Garbage that ends within BeginString becomes a part of the first message.
            assert!(pieces([&bytes[..]], LARGE_LIMIT).ends_with(&good[1..]));
            checked.fetch_add(1, Relaxed);
        }
    });
    assert!(checked.load(Relaxed) > 20);
}
