//! Dictionaries with mutated lines are read or refused with their place, and whatever is read can check messages.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use sequencer_fix::{Dictionary, Message, Rules, check};

use crate::fuzz::bounded;
use crate::messages::{BODIES, Mutation, ORDERS_XML, SESSION_XML, fields, frame, pick};

const WORDS: [&str; 16] = [
    "",
    "0",
    "1",
    "10",
    "35",
    "354",
    "65535",
    "4294967295",
    "Y",
    "D",
    "DATA",
    "NUMINGROUP",
    "Details",
    "NoPartyIDs",
    "MsgType",
    "é",
];
const ELEMENTS: [&str; 5] = [
    r#"<component name="Details" required="Y"/>"#,
    r#"<group name="Text" required="Y"/>"#,
    r#"<group name="NoPartyIDs"><group name="NoPartyIDs"><field name="NoPartyIDs"/></group></group>"#,
    r#"<field number="1" name="Account" type="DATA"/>"#,
    "<header/>",
];

fn mutated(mutations: &[Mutation]) -> String {
    let mut lines: Vec<_> = ORDERS_XML.lines().map(str::to_owned).collect();
    for &(kind, at, choice) in mutations.iter().take(1 + mutations.len() % 3) {
        let (at, other) = (usize::from(at) % lines.len(), usize::from(choice) % lines.len());
        match kind % 6 {
            0 => drop(lines.remove(at)),
            1 => lines.insert(at, lines[other].clone()),
            2 => lines.insert(at, pick(&ELEMENTS, choice).to_owned()),
            _ => {
                let mut parts: Vec<_> = lines[at].split('"').collect();
                if let Some(value) = parts.get_mut(1 + 2 * usize::from(kind / 6 % 3)) {
                    *value = pick(&WORDS, choice);
                }
                lines[at] = parts.join("\"");
            }
        }
    }
    lines.join("\n")
}

#[test]
fn fuzz_a_dictionary_is_usable_or_names_its_fault() {
    let outcomes = [AtomicU32::new(0), AtomicU32::new(0)];
    bounded(bolero::check!().with_type::<Vec<Mutation>>(), 1000).for_each(|mutations| {
        let text = mutated(mutations);
        let result = Dictionary::read(&[("session.xml", SESSION_XML), ("orders.xml", &text)]);
        outcomes[usize::from(result.is_ok())].fetch_add(1, Relaxed);
        match result {
            Err(error) => {
                assert!(
                    error.file == "orders.xml"
                        && (1..=text.lines().count() + 1).contains(&(error.line as usize))
                );
            }
            Ok(dictionary) => {
                for (index, field) in dictionary.fields().iter().enumerate() {
                    assert_eq!(dictionary.field(field.tag).map(|it| it.index), Some(index));
                }
                for (body, ignores_unknown) in BODIES.iter().flat_map(|body| [(body, false), (body, true)]) {
                    let message = Message::read(frame(&fields(body, 1)), &dictionary);
                    let _any = (
                        check(&message, &dictionary, Rules { ignores_unknown, ..Rules::default() }),
                        message.without_secrets(),
                    );
                }
            }
        }
    });
    assert!(outcomes.iter().all(|count| count.load(Relaxed) > 20), "mutations are both accepted and refused");
}

#[test]
fn components_that_double_each_other_do_not_fill_the_memory() {
    let component = |level: u32| {
        let inner = format!(r#"<component name="c{}"/>"#, level + 1);
        format!(r#"<component name="c{level}">{inner}{inner}</component>"#)
    };
    let text = format!(
        r#"<fix><messages><message name="M" msgtype="M"><component name="c0"/></message></messages>
        <components>{}<component name="c30"/></components></fix>"#,
        (0..30).map(component).collect::<String>()
    );
    assert!(Dictionary::read(&[("a.xml", &text)]).unwrap_err().problem.contains("nested too often"));
}
