//! Subscribers that wait for the answers to their own commands.

use super::*;

/// Callers with the sessions from 1 on, at the end of the log.
fn callers(count: u32, node: &mut Dispatcher, log: &Log) -> Vec<Subscriber> {
    let caller = |session: u32| {
        let (slot, mut caller) =
            (session as usize - 1, Subscriber::new(Filter::Session(session), false, log.end()));
        caller.connect(slot, node);
        serve(node, log, slot);
        caller.receive(slot, node, log, 0);
        caller
    };
    (1..=count).map(caller).collect()
}

#[test]
fn a_caller_is_woken_only_by_its_answers_and_once_a_second() {
    let (mut log, mut node) = (Log::new(), Dispatcher::default());
    let mut callers = callers(10, &mut node, &log);
    // All but the first call in turn, through two services, for three seconds.
    for turn in 1..=900 {
        let message = log.append(FrameKind::Message, 2 + turn % 9, Position(0), 1, &[1; 288]);
        let output = log.append(FrameKind::Output, 7, message, 2, &[2; 288]);
        log.append(FrameKind::Output, 8, output, 3, &[3; 288]);
        for (slot, caller) in callers.iter_mut().enumerate() {
            serve(&mut node, &log, slot);
            caller.receive(slot, &mut node, &log, u64::from(turn) * SECOND_NS / 300);
        }
    }
    assert_eq!((callers[0].messages, callers[0].position), (1 + 3, log.end()));
    for caller in &callers[1..] {
        assert_eq!(caller.got.len(), 200);
        assert!(caller.messages <= 1 + 100 + 3 && caller.bytes < 200 * 400, "{} bytes", caller.bytes);
    }
}

#[test]
fn a_caller_soon_learns_that_a_service_has_sent_nothing() {
    let (mut log, mut node) = (Log::new(), Dispatcher::default());
    let mut caller = callers(1, &mut node, &log).remove(0);
    log.append(FrameKind::Message, 1, Position(0), 1, &[]);
    let later = log.append(FrameKind::Message, 2, Position(0), 1, &[]);
    log.append(FrameKind::Output, 7, later, 2, &[]);
    serve(&mut node, &log, 0);
    for now_ns in [0, SECOND_NS / 20] {
        assert!(caller.passed.is_empty());
        caller.receive(0, &mut node, &log, now_ns);
    }
    assert_eq!((caller.passed[&7], caller.got.len()), (later, 0));
}

#[test]
fn answers_to_hidden_messages_match_also_at_the_next_node() {
    let mut log = Log::new();
    let mut caller = Subscriber::new(Filter::Session(1), true, log.end());
    let message = log.append(FrameKind::Message, 1, Position(0), 1, SECRET);
    caller.selector.hide_until(log.end());
    caller.position = log.end();
    let answer = log.append(FrameKind::Output, 7, message, 2, &[]);
    let other = log.append(FrameKind::Message, 2, Position(0), 1, SECRET);
    log.append(FrameKind::Output, 7, other, 2, &[]);
    let mut node = Dispatcher::default();
    caller.connect(0, &mut node);
    serve(&mut node, &log, 0);
    caller.receive(0, &mut node, &log, 0);
    assert_eq!(caller.got, [(answer, message)]);
}

/// Feeds the log from `at` on as uncommitted frames, and returns where that has stopped.
fn offer_early(node: &mut Dispatcher, log: &Log, at: Position) -> Position {
    node.feed_early(log.between(at, log.end()), at, TERM, &mut Vec::new()).end
}

#[test]
fn an_early_answer_needs_a_committed_cause_a_request_and_the_permission() {
    let (mut log, mut node) = (Log::new(), Dispatcher::default());
    let filters =
        [(Filter::SessionEarly(1), false), (Filter::SessionEarly(1), true), (Filter::Session(1), false)];
    let mut callers = filters.map(|(filter, is_limited)| Subscriber::new(filter, is_limited, log.end()));
    for (slot, caller) in callers.iter().enumerate() {
        caller.connect(slot, &mut node);
        serve(&mut node, &log, slot);
    }
    let mut receive = |node: &mut Dispatcher, log: &Log| {
        callers.iter_mut().enumerate().for_each(|(slot, caller)| caller.receive(slot, node, log, 0));
        callers.each_ref().map(|caller| (caller.early.len(), caller.got.len(), caller.messages))
    };
    // A replica that runs ahead has answered a command that is not committed.
    let command = log.append(FrameKind::Message, 1, Position(0), 1, &[]);
    let first = log.append(FrameKind::Output, 7, command, 2, b"first");
    log.append(FrameKind::Output, SECRET_SERVICE, command, 2, SECRET);
    assert_eq!(offer_early(&mut node, &log, command), first);
    assert_eq!(receive(&mut node, &log), [(0, 0, 1); 3]);
    node.feed_group(log.between(command, first));
    assert_eq!(offer_early(&mut node, &log, first), log.end());
    assert_eq!(receive(&mut node, &log), [(2, 0, 2), (1, 0, 2), (0, 0, 1)]);
    serve(&mut node, &log, 0);
    assert_eq!(receive(&mut node, &log), [(2, 2, 3), (1, 1, 3), (0, 2, 2)]);
    assert_eq!(callers[1].early, [(command, b"first".to_vec())]);
}

#[test]
fn a_caller_that_joins_behind_its_command_gets_an_early_answer() {
    let (mut log, mut node) = (Log::new(), Dispatcher::default());
    let _other = callers(1, &mut node, &log);
    let earlier = log.append(FrameKind::Message, 1, Position(0), 1, &[]);
    serve(&mut node, &log, 0);
    let command = log.append(FrameKind::Message, 2, Position(0), 1, &[]);
    log.append(FrameKind::Output, 7, earlier, 2, b"of another caller");
    let offered = offer_early(&mut node, &log, command);
    let mut caller = Subscriber::new(Filter::SessionEarly(2), false, command);
    caller.connect(1, &mut node);
    serve(&mut node, &log, 1);
    log.append(FrameKind::Output, 7, command, 2, b"own");
    offer_early(&mut node, &log, offered);
    caller.receive(1, &mut node, &log, 0);
    assert_eq!(caller.early, [(command, b"own".to_vec())]);
}

#[test]
fn an_early_answer_never_overtakes_an_output_of_its_cause() {
    let (mut log, mut node) = (Log::new(), Dispatcher::default());
    let _other = callers(1, &mut node, &log);
    let command = log.append(FrameKind::Message, 2, Position(0), 1, &[]);
    serve(&mut node, &log, 0);
    let first = log.append(FrameKind::Output, 7, command, 2, b"first");
    let second = offer_early(&mut node, &log, first);
    // The caller reconnects between two outputs.
    let mut caller = Subscriber::new(Filter::SessionEarly(2), false, command);
    caller.connect(1, &mut node);
    node.feed(1, log.between(command, first)).expect("the log is valid");
    node.join(1, first, TERM);
    log.append(FrameKind::Output, 7, command, 2, b"second");
    offer_early(&mut node, &log, second);
    serve(&mut node, &log, 1);
    caller.receive(1, &mut node, &log, 0);
    assert_eq!((caller.early, caller.got), (vec![], vec![(first, command), (second, command)]));
}

proptest! {
    #[test]
    fn a_changed_message_with_a_right_checksum_causes_no_panic(changes in prop::collection::vec(any::<(usize, u8)>(), 1..4), cut in 0..8usize) {
        let (mut log, mut node) = (Log::new(), Dispatcher::default());
        let mut caller = Subscriber::new(Filter::SessionEarly(1), false, log.end());
        caller.connect(0, &mut node);
        let message = log.append(FrameKind::Message, 1, Position(0), 1, &[]);
        log.append(FrameKind::Output, 7, message, 2, &[]);
        serve(&mut node, &log, 0);
        let uncommitted = log.append(FrameKind::Output, 7, message, 2, b"early");
        offer_early(&mut node, &log, uncommitted);
        let mut bytes = Vec::new();
        node.flush(0, log.end(), SECOND_NS, &mut bytes);
        let size = bytes.len() - 8 * cut;
        bytes.truncate(size);
        for (at, value) in changes {
            bytes[16 + at % (size - 16)] = value >> (at % 7);
        }
        let checksum = crc::append(0, &bytes[8..]);
        bytes[4..8].copy_from_slice(&checksum.to_le_bytes());
        if let Ok((_, Tell::Selected(selected))) = decode_tell(&bytes) {
            caller.selector.take(&selected, |found, _| match found {
                Match::Frame(frame) => assert!(selected.from <= frame.at && frame.end() <= selected.end),
                Match::Early(early) => assert!(early.cause < selected.end),
            });
        }
    }
}
