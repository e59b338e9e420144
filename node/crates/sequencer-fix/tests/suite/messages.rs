//! Valid messages, and mutations of their fields. Framing is written here a second time.

use std::sync::{Arc, LazyLock};

use sequencer_fix::{Dictionary, Piece, Splitter};

pub(crate) const SESSION_XML: &str = include_str!("../../../../python/sequencer/fix/session.xml");
pub(crate) const ORDERS_XML: &str = include_str!("../../../../../tests/data/fix/orders.xml");
pub(crate) static DICTIONARY: LazyLock<Arc<Dictionary>> = LazyLock::new(|| {
    Arc::new(Dictionary::read(&[("session.xml", SESSION_XML), ("orders.xml", ORDERS_XML)]).unwrap())
});

/// SendingTime of all messages, as text and in nanoseconds.
pub(crate) const TIME: (&str, i64) = ("20240229-12:34:56", 1_709_210_096_000_000_000);
pub(crate) const SECRET: &str = "SECRET";

/// `~` stands for a separator inside of a value.
pub(crate) const BODIES: [&str; 12] = [
    "35=A|98=0|108=30|553=ann",
    "35=D|11=a|54=1",
    "35=D|11=b|54=2|38=100|44=-9.950|18=6 G|60=20240229-23:59:60.123|75=20240229|114=Y|5001=-7|70000=08:00:00",
    "35=D|11=c|54=1|453=2|448=p|452=11|802=2|523=s|523=t|448=q|354=5|355=a~b=c|58=text",
    "35=F|41=a",
    "35=0",
    "35=1|112=test",
    "35=2|7=1|16=0",
    "35=4|123=Y|36=9",
    "35=3|45=1|58=why",
    "35=A|98=0|108=1|141=Y|789=1",
    "35=5|58=bye",
];
const TAGS: &str = "|0|-1|x|007|8|9|10|34|35|36|7|16|43|49|50|52|56|89|93|95|96|108|115|122|123|141|212|213|354|355|\
    448|452|453|523|627|628|789|802|1128|9999|65536|70000|4294967295|4294967296";
const VALUES: &str = "|0|1|2|3|5|12|011|-1|-|.|1.5|1e3|Y|N|A|D|j|4|6 G|6  G|999999|4294967296|4611686018427387904|\
    9223372036854775807|18446744073709551615|00010101-00:00:00|99991231-23:59:60.999999999999|20230229|24:00:00|\
    20240229-12:34:55|20240229-12:34:57|~|a~10=000|8=FIX.4.4~9=5~35=0";

/// What to do, where, and with which of the choices.
pub(crate) type Mutation = (u8, u8, u8);
/// Tags and values, from MsgType on.
pub(crate) type Fields = Vec<(Vec<u8>, Vec<u8>)>;

pub(crate) fn pick<T: Copy>(choices: &[T], index: u8) -> T {
    choices[usize::from(index) % choices.len()]
}

fn word(words: &str, index: u8) -> Vec<u8> {
    pick(&words.split('|').collect::<Vec<_>>(), index).replace('~', "\x01").into()
}

pub(crate) fn parse(text: &str) -> Fields {
    let pairs = text.split('|').map(|field| field.split_once('=').unwrap());
    pairs.map(|(tag, value)| (tag.into(), value.replace('~', "\x01").into())).collect()
}

/// Adds the header to a body.
pub(crate) fn fields(body: &str, number: u64) -> Fields {
    let mut fields = parse(body);
    fields.splice(1..1, parse(&format!("34={number}|49=ACME|56=DESK|52={}", TIME.0)));
    fields
}

/// Applies a few mutations, so that most of the message stays valid. MsgType stays the first tag.
pub(crate) fn mutate(mut fields: Fields, mutations: &[Mutation]) -> Fields {
    for &(kind, at, choice) in mutations.iter().take(mutations.len() % 4) {
        let (at, other) = (usize::from(at) % fields.len(), usize::from(choice) % fields.len());
        match kind % 10 {
            0 if at > 0 => drop(fields.remove(at)),
            1 => fields.insert(at + 1, fields[other].clone()),
            2 if at > 0 && other > 0 => fields.swap(at, other),
            3 if at > 0 => fields[at].0 = word(TAGS, choice),
            4 => fields.insert(at + 1, (word(TAGS, choice), word(VALUES, kind / 10))),
            5 => fields[at].1 = choice.to_string().into(),
            6 => fields[at].1.push(choice),
            7 => fields[at].1 = vec![b'7'; usize::from(choice) * 4],
            _ => fields[at].1 = word(VALUES, choice),
        }
    }
    fields
}

/// Inserts a password behind MsgType, in one of the fields that may have one.
pub(crate) fn with_secret(mut fields: Fields, (at, kind): (u8, u8)) -> Fields {
    let secrets = [
        "554=SECRET",
        "0554=SECRET",
        "925=SECRET",
        "95=13|96=SECRET~SECRET",
        "95=14|96=SECRET~SECRET",
        "96=SECRET",
        "90=6|91=SECRET",
        "1401=6|1402=SECRET",
        "1403=7|1404=SECRET",
        // A length that is too large ends at the separator behind the password.
        "354=12|355=x|554=SECRET",
    ];
    let at = 1 + usize::from(at) % fields.len();
    fields.splice(at..at, parse(pick(&secrets, kind)));
    fields
}

pub(crate) fn frame(fields: &Fields) -> Vec<u8> {
    let body: Vec<u8> =
        fields.iter().flat_map(|(tag, value)| [tag, &b"="[..], value, b"\x01"].concat()).collect();
    let start = [format!("8=FIX.4.4\x019={}\x01", body.len()).as_bytes(), &body].concat();
    let sum = start.iter().map(|byte| u32::from(*byte)).sum::<u32>() % 256;
    [&start, format!("10={sum:03}\x01").as_bytes()].concat()
}

pub(crate) fn pieces<'a>(packets: impl IntoIterator<Item = &'a [u8]>, bytes_max: usize) -> Vec<Piece> {
    let (mut splitter, mut pieces) = (Splitter::new(bytes_max), Vec::new());
    for packet in packets {
        splitter.feed(packet);
        pieces.extend(std::iter::from_fn(|| splitter.next_piece()));
    }
    pieces
}

pub(crate) fn has_secret(bytes: &[u8]) -> bool {
    bytes.windows(SECRET.len()).any(|part| part == SECRET.as_bytes())
}
