//! Arbitrary messages with valid sizes and checksums: no decoder panics, and nobody passes the handshake without a secret.

#[path = "../../sequencer-wire/tests/support/fuzz.rs"]
mod fuzz;

use sequencer_protocol::{Acceptor, Ask, Dispatcher, Keys, decode_ask, decode_tell, peek_message};
use sequencer_wire::{ClusterId, NodeId, Term, crc};

/// Most bytes stay zero, so that the lengths inside of a message are often right.
fn message((kind, words, changes): &(u8, u8, Vec<(u8, u8)>)) -> Vec<u8> {
    let size = 16 + 8 * usize::from(words % 16);
    let mut bytes = vec![0; size];
    for (at, value) in changes.iter().take(6) {
        bytes[12 + usize::from(*at) % (size - 12)] = value >> (at % 7);
    }
    (bytes[0], bytes[8]) = (size as u8, kind % 80);
    let checksum = crc::append(0, &bytes[8..]);
    bytes[4..8].copy_from_slice(&checksum.to_le_bytes());
    bytes
}

#[test]
fn sealed_messages_are_decoded_or_refused() {
    let target = bolero::check!().with_type::<[(u8, u8, Vec<(u8, u8)>); 2]>();
    fuzz::bounded(target, 50_000).for_each(|inputs| {
        let mut acceptor = Acceptor::new(ClusterId([0; 16]), NodeId(1), [1; 16], 1000);
        for bytes in inputs.iter().map(message) {
            assert_eq!(peek_message(&bytes), Ok(Some(&bytes[..])));
            if let Ok((_, ask)) = decode_ask(&bytes) {
                assert!(decode_tell(&bytes).is_err());
                if let Ask::Batch(batch) = ask {
                    assert!(batch.records().map_while(Result::ok).count() <= batch.count as usize);
                }
                if let Ask::SubscribeFiltered(request) = ask {
                    Dispatcher::default().add(0, 1, &request, None, |_| Term(1));
                }
            }
            let _any = decode_tell(&bytes);
            assert!(!matches!(
                acceptor.receive(&bytes, &Keys::default(), [7; 32], &mut Vec::new()),
                Ok(Some(_))
            ));
        }
    });
}
