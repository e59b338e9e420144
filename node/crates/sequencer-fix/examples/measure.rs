//! The Rust side of `python -m bench fix codec`. Arguments: an order, and the files of a dictionary.
//!
//! For each line `parse COUNT` or `encode COUNT`, it does that work so often, and prints the nanoseconds that it took.

use std::error::Error;
use std::hint::black_box;
use std::io::{Write, stdin, stdout};
use std::time::Instant;
use std::{env, fs};

use sequencer_fix::{
    Body, Dictionary, Envelope, Item, Message, Piece, Route, Rules, Splitter, Timestamp, check, tag,
};

fn main() -> Result<(), Box<dyn Error>> {
    let order = env::args().nth(1).ok_or("the first argument must be an order")?.into_bytes();
    let texts = env::args().skip(2).map(fs::read_to_string).collect::<Result<Vec<_>, _>>()?;
    let dictionary = Dictionary::read(&texts.iter().map(|text| ("", text.as_str())).collect::<Vec<_>>())?;
    let mut splitter = Splitter::new(64 << 10);
    let mut parse = || {
        splitter.feed(black_box(&order));
        let Some(Piece::Message(bytes)) = splitter.next_piece() else { panic!("the order is garbled") };
        let message = Message::read(bytes, &dictionary);
        let items = check(&message, &dictionary, Rules::default()).expect("the order is valid");
        (message, items)
    };

    let (message, items) = parse();
    let value = |tag| message.get(tag).expect("the order has a header");
    let fields: Vec<_> = (items.iter())
        .filter_map(|item| if let Item::Value(field) = item { Some(*field) } else { None })
        .filter(|field| !tag::ENVELOPE.contains(&field.tag))
        .map(|field| (field.tag, message.value(field)))
        .collect();
    let [version, sender, target] =
        [tag::BEGIN_STRING, tag::SENDER_COMP_ID, tag::TARGET_COMP_ID].map(|tag| value(tag).to_vec());
    let route = Route { version, sender, target, ..Route::default() };
    let envelope = Envelope {
        code: message.code(),
        number: str::from_utf8(value(tag::MSG_SEQ_NUM))?.parse()?,
        sending_ns: Timestamp::read(value(tag::SENDING_TIME)).ok_or("no SendingTime")?.unix_ns(),
        original_ns: None,
    };
    let encode = || {
        let (mut body, mut out) = (Body(Vec::with_capacity(256)), Vec::new());
        for (tag, value) in black_box(&fields) {
            body.text(*tag, value);
        }
        route.seal(black_box(envelope), &body.0, &mut out);
        out
    };
    assert_eq!(encode(), order);

    for line in stdin().lines() {
        let line = line?;
        let (work, count) = line.split_once(' ').ok_or("a line must be `parse COUNT` or `encode COUNT`")?;
        let (count, began) = (count.parse::<u64>()?, Instant::now());
        match work {
            "parse" => (0..count).for_each(|_| drop(black_box(parse()))),
            _ => (0..count).for_each(|_| drop(black_box(encode()))),
        }
        writeln!(stdout(), "{}", began.elapsed().as_nanos())?;
    }
    Ok(())
}
