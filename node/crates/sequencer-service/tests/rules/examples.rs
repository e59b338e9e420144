//! Single rules of the kernel, each on a short log.

use super::*;

#[test]
fn a_gap_or_a_repeat_of_outputs_in_the_log_is_told_of() {
    for read in [&[2][..], &[1, 3], &[1, 1], &[1, 2, 2], &[1, 2, 1]] {
        for is_cut in [false, true] {
            let mut log = Log { time_ns: 1, ..Log::default() };
            log.about(FrameKind::ServiceRegistration, 0, 0, &REGISTRATION);
            log.number(2, 2);
            log.number(1, 2);
            let mut whole = Kernel::<Adder>::new(settings(1, &BTreeSet::new()));
            whole.apply(&log.bytes, 0).expect("it is handled");
            let batch = whole.outputs(1 << 20).expect("three outputs");
            assert_eq!((batch.first_k, batch.count), (1, 3));
            let mut kernel = Kernel::<Adder>::new(settings(1, &BTreeSet::new()));
            kernel.apply(&log.bytes, 0).expect("it is handled");
            let mut applied = log.bytes.len();
            for k in read {
                assert_eq!(kernel.divergence(), None);
                let (mut record, mut rest) =
                    sequencer_protocol::split_record(batch.records).expect("whole records");
                for _ in 1..*k {
                    (record, rest) = sequencer_protocol::split_record(rest).expect("whole records");
                }
                log.add(FrameKind::Output, SERVICE, 1, TOLD, record.cause.0, *k, record.payload);
                if is_cut {
                    kernel.apply(&log.bytes[applied..], applied as u64).expect("it is read");
                    applied = log.bytes.len();
                }
            }
            kernel.apply(&log.bytes[applied..], applied as u64).expect("it is read");
            assert_eq!(kernel.divergence().map(|found| found.k), read.last().copied());
        }
    }
}

#[test]
fn an_output_that_differs_is_told_of_and_ends_the_sending() {
    let mut log = Log { time_ns: 1, ..Log::default() };
    log.about(FrameKind::ServiceRegistration, 0, 0, &REGISTRATION);
    let cause = log.end();
    log.number(1, 2);
    log.number(2, 2);
    log.add(FrameKind::Output, SERVICE, 1, TOLD, cause, 1, b"something else");
    let mut kernel = Kernel::<Adder>::new(settings(1, &BTreeSet::new()));
    kernel.apply(&log.bytes, 0).expect("it is handled");
    let divergence = kernel.divergence().expect("it differs");
    assert_eq!((divergence.epoch, divergence.k, divergence.cause), (1, 1, cause));
    assert_ne!(divergence.expected, divergence.actual);
    assert_eq!(kernel.outputs(1 << 20), None);
    assert_eq!(kernel.progress(true), None);
}

#[test]
fn a_query_that_stands_in_no_frame_is_answered_from_the_state_and_changes_nothing() {
    hush();
    let mut log = Log { time_ns: 1, ..Log::default() };
    log.about(FrameKind::ServiceRegistration, 0, 0, &REGISTRATION);
    log.number(4, 2);
    let mut kernel = Kernel::<Adder>::new(settings(1, &BTreeSet::new()));
    kernel.apply(&log.bytes, 0).expect("it is handled");
    let before = kernel.snapshot();
    let ask = |kernel: &Kernel<Adder>, schema: Schema, payload: &[u8]| {
        let mut answer = Vec::new();
        kernel.answer(schema, payload, &mut answer).map(|schema| (schema, answer))
    };
    let answer = [12, log.end()].map(u64::to_le_bytes).as_flattened().to_vec();
    assert_eq!(ask(&kernel, ASKED, &3u64.to_le_bytes()), Ok((TOLD, answer)));
    for number in [11u64, 17] {
        assert!(matches!(ask(&kernel, ASKED, &number.to_le_bytes()), Err(Unanswered::Failed { .. })));
    }
    assert!(matches!(ask(&kernel, ASKED, b"short"), Err(Unanswered::Undecodable { .. })));
    let newer = Schema { version: 2, ..ASKED };
    assert!(matches!(ask(&kernel, newer, &3u64.to_le_bytes()), Err(Unanswered::Undecodable { .. })));
    assert_eq!(ask(&kernel, NUMBER, &3u64.to_le_bytes()), Err(Unanswered::Unknown { schema: NUMBER.id }));
    assert_eq!(kernel.snapshot(), before);

    let poison = log.end();
    log.number(11, 2);
    assert_eq!(stopped_at(kernel.apply(&log.bytes[poison as usize..], poison)), Some(poison));
    assert_eq!(ask(&kernel, ASKED, &3u64.to_le_bytes()), Err(Unanswered::Stopped { position: poison }));
}

/// Format 1 has no reports. A snapshot without reports ends with their number, 0, so removing this number gives format 1.
#[test]
fn a_snapshot_of_the_format_before_is_read() {
    let mut log = Log { time_ns: 1, ..Log::default() };
    log.about(FrameKind::ServiceRegistration, 0, 0, &REGISTRATION);
    log.number(4, 2);
    let mut kernel = Kernel::<Adder>::new(settings(1, &BTreeSet::new()));
    kernel.apply(&log.bytes, 0).expect("it is handled");
    let snapshot = kernel.snapshot().expect("it has not stopped");
    let body = &snapshot[32..snapshot.len() - 8];
    let mut before = b"seqnativ\x01\0\0\0\0\0\0\0".to_vec();
    before.extend([body.len() as u64, xxhash_rust::xxh3::xxh3_64(body)].map(u64::to_le_bytes).as_flattened());
    before.extend(body);
    let restored = Kernel::<Adder>::restore(&before, settings(1, &BTreeSet::new())).expect("it is read");
    assert_eq!(restored.snapshot().expect("it has not stopped"), snapshot);
}

#[test]
fn reports_are_kept_until_the_next_epoch() {
    let mut log = Log { time_ns: 1, ..Log::default() };
    log.about(FrameKind::ServiceRegistration, 0, 0, &REGISTRATION);
    log.about(FrameKind::DivergenceReport, 1, 8, &[2 | 1 << 32, 5, 6]);
    log.about(FrameKind::DivergenceReport, 1, 16, &[2, 7, 8]);
    let applied = log.bytes.len();
    let mut kernel = Kernel::<Adder>::new(settings(1, &BTreeSet::new()));
    kernel.apply(&log.bytes, 0).expect("it is read");
    let snapshot = kernel.snapshot().expect("it has not stopped");
    let mut kernel = Kernel::<Adder>::restore(&snapshot, settings(1, &BTreeSet::new())).expect("it is whole");
    let reported: Vec<_> = kernel.reported().map(|one| (one.replica, one.cause, one.expected)).collect();
    assert_eq!(reported, [(2, 8, 7)], "the first place, with the hash of the newest report");

    log.about(FrameKind::Promote, 2, 0, &[1, 0]);
    log.about(FrameKind::DivergenceReport, 1, 24, &[3, 9, 9]);
    let between = log.bytes.len();
    log.about(FrameKind::DivergenceReport, 2, 32, &[3, 9, 9]);
    kernel.apply(&log.bytes[applied..between], applied as u64).expect("it is read");
    assert_eq!(kernel.reported().count(), 0);
    kernel.apply(&log.bytes[between..], between as u64).expect("it is read");
    assert_eq!(kernel.reported().map(|one| (one.replica, one.cause)).collect::<Vec<_>>(), [(3, 32)]);
}

#[test]
fn a_panic_and_a_failure_stop_in_front_of_the_message_and_a_skip_cures_both() {
    for number in [22, 34] {
        let mut log = Log { time_ns: 1, ..Log::default() };
        log.about(FrameKind::ServiceRegistration, 0, 0, &REGISTRATION);
        log.number(1, 2);
        let poison = log.end();
        log.number(number, 2);
        log.number(4, 2);
        log.about(FrameKind::Skip, 0, poison, &[]);
        let mut kernel = Kernel::<Adder>::new(settings(1, &BTreeSet::new()));
        assert_eq!(stopped_at(kernel.apply(&log.bytes, 0)), Some(poison));
        assert_eq!((kernel.position(), kernel.outbox_len()), (poison, 1));
        assert_eq!(stopped_at(kernel.snapshot()), Some(poison));
        assert!(kernel.look_ahead(&log.bytes[poison as usize..], poison).expect("whole frames"));
        let mut cured = Kernel::<Adder>::new(kernel.settings().clone());
        cured.apply(&log.bytes, 0).expect("the skip cures it");
        assert_eq!(cured.machine(), &Adder { total: 5 });
    }
}
