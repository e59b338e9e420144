//! Fields, their check against the dictionary, the text for the log, and encoding.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use sequencer_fix::{
    Body, Envelope, Item, Kind, LogonClaims, Message, Piece, Reason, Route, Rules, Timestamp, check,
    read_date, read_int,
};

use crate::fuzz::bounded;
use crate::messages::{
    BODIES, DICTIONARY, Mutation, fields, frame, has_secret, mutate, pick, pieces, with_secret,
};

fn read(body: &str) -> Message {
    Message::read(frame(&fields(body, 1)), &DICTIONARY)
}

#[test]
fn each_fault_names_its_reason_and_tag() {
    for body in BODIES {
        assert!(check(&read(body), &DICTIONARY, Rules::default()).is_ok(), "{body}");
    }
    for (rest, reason, tag) in [
        ("11=a", Reason::MissingTag, 54),
        ("11=|54=1", Reason::EmptyValue, 11),
        ("11=a|54=3", Reason::WrongValue, 54),
        ("11=a|54=1|18=6 X", Reason::WrongValue, 18),
        ("11=a|54=1|44=1e3", Reason::WrongFormat, 44),
        ("11=a|54=1|75=20230229", Reason::WrongFormat, 75),
        ("11=a|54=1|11=b", Reason::RepeatedTag, 11),
        ("11=a|54=1|41=b", Reason::ForeignTag, 41),
        ("11=a|54=1|9999=b", Reason::InvalidTag, 9999),
        ("11=a|54=1|0=b", Reason::InvalidTag, 0),
        ("11=a|54=1|50=desk", Reason::MisplacedTag, 50),
        ("11=a|54=1|453=2|448=p", Reason::WrongCount, 453),
        ("11=a|54=1|453=1|452=1|448=p", Reason::MisplacedInGroup, 452),
        ("11=a|54=1|355=x", Reason::MissingTag, 354),
        ("11=a|54=1|354=2|355=x", Reason::WrongValue, 354),
    ] {
        let fault = check(&read(&format!("35=D|{rest}")), &DICTIONARY, Rules::default()).unwrap_err();
        assert_eq!((fault.reason, fault.tag), (reason, tag), "{rest}");
    }
}

/// The binding relies on this when it converts values and builds groups.
#[test]
fn fuzz_an_accepted_message_has_valid_values_and_balanced_groups() {
    let outcomes = [AtomicU32::new(0), AtomicU32::new(0)];
    let target = bolero::check!().with_type::<(u8, Vec<Mutation>, [bool; 3])>();
    bounded(target, 30_000).for_each(|(body, mutations, flags)| {
        let [ignores_unknown, ignores_order, needs_utf8] = *flags;
        let bytes = frame(&mutate(fields(pick(&BODIES, *body), 1), mutations));
        let message = Message::read(bytes.clone(), &DICTIONARY);
        let result = check(&message, &DICTIONARY, Rules { ignores_unknown, ignores_order, needs_utf8 });
        outcomes[usize::from(result.is_ok())].fetch_add(u32::from(mutations.len() % 4 > 0), Relaxed);
        assert_eq!(matches!(LogonClaims::read(&bytes, &DICTIONARY), Ok(Some(_))), message.code() == b"A");
        let items = match result {
            Ok(items) => items,
            Err(fault) => return assert!(fault.describe(&DICTIONARY).ends_with('.')),
        };
        let lenient = Rules { ignores_unknown: true, ignores_order: true, needs_utf8: false };
        assert!(check(&message, &DICTIONARY, lenient).is_ok_and(|found| found == items));
        let mut depth = 0;
        for item in items {
            match item {
                Item::Group(counter) => depth += i32::from(DICTIONARY.field(counter).is_some()),
                Item::Entry => assert!(depth > 0),
                Item::End => depth -= 1,
                Item::Behind(field) => assert!(ignores_unknown && DICTIONARY.field(field.tag).is_none()),
                Item::Value(field) => {
                    let value = message.value(field);
                    assert!(match DICTIONARY.field(field.tag).map(|it| it.kind) {
                        None => ignores_unknown,
                        Some(Kind::Int | Kind::Count) => read_int(value).is_some(),
                        Some(Kind::Decimal) => str::from_utf8(value).unwrap().parse::<f64>().is_ok(),
                        Some(Kind::Timestamp) => Timestamp::read(value).is_some(),
                        Some(Kind::Date) => read_date(value).is_some(),
                        Some(kind) => !value.is_empty() && (kind == Kind::Data || !value.contains(&1)),
                    });
                }
            }
        }
        assert_eq!(depth, 0);
    });
    assert!(
        outcomes.iter().all(|count| count.load(Relaxed) > 100),
        "mutations are both accepted and refused"
    );
}

#[test]
fn fuzz_no_password_enters_the_log() {
    let target = bolero::check!().with_type::<(u8, Vec<Mutation>, (u8, u8), bool)>();
    bounded(target, 30_000).for_each(|(body, mutations, secret, is_large)| {
        let mut all = mutate(fields(pick(&BODIES, *body), 1), mutations);
        if *is_large {
            // The head of the message then ends at any place, also within the secret.
            all.insert(1, (b"50".into(), vec![b'x'; 380 + usize::from(*body) / 2]));
        }
        let bytes = frame(&with_secret(all, *secret));
        let [Piece::Message(text) | Piece::TooLarge { head: text, .. }] = &pieces([&bytes[..]], 512)[..]
        else {
            panic!("the message is intact");
        };
        let shown = Message::read(text.clone(), &DICTIONARY).without_secrets();
        assert!(!has_secret(&shown), "{}", shown.escape_ascii());
    });
}

#[test]
fn only_secrets_are_hidden() {
    for body in &BODIES[1..10] {
        assert_eq!(read(body).without_secrets(), frame(&fields(body, 1)));
    }
    for (body, shown) in [
        ("35=D|11=a|554=SECRET|54=1", "|11=a|554=***|54=1|10="),
        ("35=A|98=0|108=30|553=ann|20001=SECRET", "|108=30|553=ann|20001=***|10=***|"),
        ("35=D|212=18|213=<a>~554=SECRET</a>|11=a", "|213=***|11=a|"),
    ] {
        let text = String::from_utf8(read(body).without_secrets()).unwrap().replace('\x01', "|");
        assert!(text.contains(shown), "{text}");
    }
}

#[test]
fn fuzz_what_is_encoded_is_decoded() {
    let route = Route {
        version: b"FIX.4.4".into(),
        sender: b"DESK".into(),
        target: b"ACME".into(),
        ..Route::default()
    };
    let target = bolero::check!().with_type::<(Vec<u8>, Vec<u8>, u64, i64, Option<i64>)>();
    bounded(target, 10_000).for_each(|(text, data, number, sending_ns, original_ns)| {
        let (text, data, number) =
            ([b"t", &text[..]].concat(), [&data[..], b"\x0110="].concat(), number >> 1);
        let (mut body, mut out) = (Body::default(), b"earlier".to_vec());
        body.text(11, &text).text(39, b"0").count(5001, number).data(354, 355, &data);
        let envelope = Envelope { code: b"8", number, sending_ns: *sending_ns, original_ns: *original_ns };
        route.seal(envelope, &body.0, &mut out);
        let bytes = out.strip_prefix(b"earlier").unwrap();
        assert_eq!(pieces([bytes], 512), [Piece::Message(bytes.to_vec())]);
        let message = Message::read(bytes.to_vec(), &DICTIONARY);
        check(&message, &DICTIONARY, Rules::default()).unwrap();
        let safe: Vec<_> = text.iter().map(|byte| if *byte == 1 { b'?' } else { *byte }).collect();
        assert_eq!((message.get(11), message.get(355)), (Some(&safe[..]), Some(&data[..])));
        assert_eq!([34, 5001].map(|tag| message.get(tag).and_then(read_int)), [Some(number as i64); 2]);
        for (tag, time_ns) in [(52, Some(*sending_ns)), (122, *original_ns)] {
            let found = message.get(tag).map(|text| Timestamp::read(text).unwrap());
            let ms = |time_ns: i64| time_ns.div_euclid(1_000_000);
            // `unix_ns` saturates within the first second of its range.
            if time_ns.is_none_or(|it| it > i64::MIN + 1_000_000_000) {
                assert_eq!(found.map(|it| ms(it.unix_ns())), time_ns.map(ms));
            }
        }
    });
}
