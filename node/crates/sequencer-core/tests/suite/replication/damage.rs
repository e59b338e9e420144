//! Appends and answers that are damaged, or make no sense.

use super::*;

#[test]
fn the_valid_prefix_of_a_damaged_append_is_taken_and_the_rest_repaired() {
    for damaged in 0..4_u64 {
        let mut cluster = led_cluster(2);
        let start = cluster.status(1).end.position.0;
        for _ in 0..4 {
            cluster.propose(1, 8);
        }
        cluster.flush(1);
        let mut mail = cluster.take(Mail::has_frames);
        let at_byte = mail[0].bytes.len() as u64 - (4 - damaged) * MESSAGE_BYTES + 50;
        mail[0].bytes[at_byte as usize] ^= 4;
        cluster.deliver(&mail);
        let status = cluster.status(2);
        assert_eq!(status.end.position.0, start + damaged * MESSAGE_BYTES, "frame {damaged} is damaged");
        assert_eq!(status.counters.damaged_appends, 1);
        cluster.settle();
        cluster.heartbeat(1);
        cluster.settle();
        assert_equal_logs(&cluster);
        assert_eq!(cluster.status(1).commit.0, start + 4 * MESSAGE_BYTES);
    }
}

#[test]
fn frames_cut_short_or_of_another_place_or_term_are_damage() {
    let image = Image::of(&[(1, 4)]);
    let from = NEW_TERM_BYTES;
    let whole = image.from(from);
    let foreign = Image::of(&[(2, 1)]).from(from).to_vec();
    let table: [(&str, Vec<u8>); 4] = [
        ("cut short", whole[..whole.len() - 8].to_vec()),
        ("out of place", whole[56..].to_vec()),
        ("a message of another term", foreign),
        ("no frame at all", vec![0xff; 128]),
    ];
    for (name, frames) in table {
        let mut node = follower(&Image::parse(&image.bytes[..from as usize]));
        let previous = image.end_at(from);
        node.hear(
            1,
            1,
            PeerMessage::Append { previous, commit: Position(0), round: 1, frames: &frames },
            at(0),
        );
        let valid = if name == "cut short" { from + 3 * MESSAGE_BYTES } else { from };
        assert_eq!(node.core.status().end.position.0, valid, "{name}");
        assert_eq!(node.core.status().counters.damaged_appends, 1, "{name}");
        let frames = Frames::new(&node.stored, Position(0), Term::NONE).count();
        assert_eq!(frames as u64, 1 + (valid - from) / MESSAGE_BYTES);
    }
}

#[test]
fn a_frame_that_exceeds_the_followers_block_is_not_taken() {
    let image = Image::of(&[(1, 1)]).message(1000).message(8);
    let mut node = follower(&Image::default());
    node.hear(1, 1, append(&image, 0, image.len(), 0, 1), at(0));
    assert_eq!(node.core.status().end.position.0, NEW_TERM_BYTES + MESSAGE_BYTES);
    assert_eq!(node.core.status().counters.frames_too_large, 1);
}

#[test]
fn an_answer_that_makes_no_sense_moves_nothing() {
    let mut node = Node::leader(config(1, 2), &Image::default(), at(0));
    node.sync(at(600));
    let end = node.core.status().end.position.0;
    let accepted = |matched, durable| PeerMessage::AppendAccepted {
        matched: Position(matched),
        durable: Position(durable),
        round: 1,
        low_space: false,
    };
    // An acknowledgement beyond the end of the leader's log, one with more durable than matched bytes, and one of an earlier term.
    let table = [(1, accepted(end + 8, end), 1), (1, accepted(0, end), 2), (0, accepted(end, end), 2)];
    for (term, message, dropped) in table {
        assert!(node.hear(2, term, message, at(600)).is_empty(), "{message:?}");
        assert_eq!(node.core.status().counters.dropped_messages, dropped);
    }
    let terms = TermStarts::new();
    let rejected = PeerMessage::AppendRejected { previous: Position(0), end: Position(0), round: 1, terms };
    assert!(node.hear(2, 0, rejected, at(600)).is_empty());
    assert_eq!(node.hear(2, 1, accepted(end, end), at(600)), [Effect::Committed { position: Position(end) }]);
}
