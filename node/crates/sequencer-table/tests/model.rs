//! Compares the rows with a `BTreeMap`, and the order of encoded keys with that of their parts.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use sequencer_table::key::{self, Part};
use sequencer_table::{Damage, Loader, Rows, Saver};

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Debug, Clone)]
enum Step {
    /// Sets so many keys from one on, to values of a length; or removes them.
    Set(u16, u16, Option<usize>),
    Scan(u16, Option<u16>, bool),
    Clone,
    Reload(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let length = prop_oneof![8 => 1..300_usize, 1 => 3000..9000_usize];
    prop_oneof![
        6 => (0..2000_u16, prop_oneof![1..3_u16, 1..900_u16], prop::option::weighted(0.6, length))
            .prop_map(|(first, count, length)| Step::Set(first, count, length)),
        3 => (0..2000_u16, prop::option::of(0..3000_u16), any::<bool>()).prop_map(|(a, b, c)| Step::Scan(a, b, c)),
        1 => Just(Step::Clone),
        1 => (100..9000_usize).prop_map(Step::Reload),
    ]
}

fn saved(rows: &Rows, bytes: usize) -> Vec<u8> {
    let mut saver = Saver::new(rows);
    std::iter::repeat_with(|| saver.piece(bytes).unwrap())
        .take_while(|it| !it.is_empty())
        .collect::<Vec<_>>()
        .concat()
}

fn loaded(data: &[u8], cut: usize, like: &Rows) -> Result<Rows, Damage> {
    let mut loader = Loader::default();
    data.chunks(cut).try_for_each(|piece| loader.add(piece))?;
    loader.finish(like.digest())
}

fn rows_of<'a>(entries: impl Iterator<Item = (&'a Vec<u8>, &'a Vec<u8>)>) -> Rows {
    let mut rows = Rows::default();
    entries.for_each(|(key, value)| rows.set(key, Some(value), |_| ()));
    rows
}

fn check_scan(rows: &Rows, model: &Model, start: &[u8], stop: Option<&[u8]>, is_reversed: bool) {
    let from = || model.range(start.to_vec()..).map(|(key, value)| (&key[..], &value[..]));
    let start_of = |value: &[u8]| value[..value.len().min(10)].to_vec();
    let peeked = rows.peek_from(start).map(|(value, key)| (key(), start_of(value)));
    assert!(peeked.eq(from().map(|(key, value)| (key.to_vec(), start_of(value)))));
    let mut expected: Vec<_> = from().filter(|(key, _)| stop.is_none_or(|stop| *key < stop)).collect();
    if is_reversed {
        expected.reverse();
    }
    let mut scan = rows.scan(start, stop, is_reversed);
    expected.into_iter().for_each(|row| assert_eq!(scan.next_row(), Some(row)));
    assert_eq!(scan.next_row(), None);
}

fn part(kind: u8) -> BoxedStrategy<Part<Vec<u8>>> {
    let content = || vec(prop::sample::select(vec![0_u8, 1, 0x40, 0xfe, 0xff]), 0..4);
    match kind {
        0 => (any::<i128>(), 0..128_u32).prop_map(|(number, shift)| Part::Int(number >> shift)).boxed(),
        1 => content().prop_map(Part::Text).boxed(),
        2 => content().prop_map(Part::Bytes).boxed(),
        _ => any::<u128>().prop_map(Part::Uuid).boxed(),
    }
}

fn encoded(parts: &[Part<Vec<u8>>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    parts.iter().for_each(|one| key::push(&mut bytes, one.clone()));
    bytes
}

/// The key of a request, in one of the forms that packing tells apart.
fn request_key() -> impl Strategy<Value = Vec<u8>> {
    let caller = prop_oneof![8 => "ann|bob@example.com", 1 => "[a-c\\x00]{0,4}", 1 => "x{200,300}"];
    let key = prop_oneof![
        8 => "[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}",
        2 => "(order-)?[0-9a-f]{32}",
        2 => "[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{11}[-/:`gA]",
        2 => "[ab-]{0,40}",
    ];
    (caller, key).prop_map(|(caller, key)| {
        let parts = [Part::Int(0), Part::Text(caller.into_bytes()), Part::Text(key.into_bytes())];
        [vec![key::TUPLE], encoded(&parts)].concat()
    })
}

/// Returns an expiring row that repeats its key between other bytes.
fn request_value(key: &[u8], end: u64, before: &[u8], after: &[u8]) -> Vec<u8> {
    [&[0x92, 0xcf][..], &end.to_be_bytes(), &[0xc4, 0], before, &key[3..], after].concat()
}

proptest! {
    #[test]
    fn keys_of_requests_behave_as_any_other_rows(
        keys in vec(request_key(), 100..200),
        fields in vec(vec(prop_oneof![0..3_u8, any::<u8>()], 0..200), 3),
        writes in vec((any::<prop::sample::Index>(), any::<u64>(), 0..3_usize, 0..5_usize), 100..500),
    ) {
        let (mut rows, mut model, mut before) = (Rows::default(), Model::new(), Rows::default());
        for (turn, (index, end, first, last)) in writes.into_iter().enumerate() {
            let key = index.get(&keys);
            let value = match fields.get(last) {
                Some(last) => Some(request_value(key, end, &fields[first], last)),
                None => (last == 3 && first == 0).then(|| vec![1]),
            };
            let mut replaced = None;
            rows.set(key, value.as_deref(), |old| replaced = Some(old.to_vec()));
            assert_eq!(rows.get(key).as_deref(), value.as_deref());
            assert_eq!(replaced, model.remove(key));
            model.extend(value.map(|value| (key.clone(), value)));
            if turn == 80 {
                before = rows.clone();
            }
        }
        before.apply(&rows.changes_since(&before));
        let (again, data) = (loaded(&saved(&rows, 1000), 700, &rows).unwrap(), saved(&before, 1000));
        assert!(data == saved(&rows, 1000));
        check_scan(&rows, &model, &[], None, false);
        check_scan(&again, &model, &keys[0], Some(&keys[1]), true);
        for key in model.keys() {
            rows.set(key, None, |_| ());
        }
        assert_eq!(rows.digest(), Rows::default().digest());
    }

    #[test]
    fn rows_and_their_clones_behave_as_sorted_maps(steps in vec(step(), 1..30)) {
        let (mut rows, mut model, mut clones) = (Rows::default(), Model::new(), Vec::new());
        for (turn, step) in steps.into_iter().enumerate() {
            match step {
                Step::Set(first, count, length) => for number in first..first + count {
                    let (key, value) = (number.to_be_bytes(), length.map(|length| vec![turn as u8; length]));
                    let mut replaced = None;
                    rows.set(&key, value.as_deref(), |old| replaced = Some(old.to_vec()));
                    assert_eq!(rows.get(&key).as_deref(), value.as_deref());
                    let old = match value {
                        Some(value) => model.insert(key.to_vec(), value),
                        None => model.remove(&key[..]),
                    };
                    assert_eq!(replaced, old);
                },
                Step::Scan(start, stop, is_reversed) => {
                    let stop = stop.map(u16::to_be_bytes);
                    check_scan(&rows, &model, &start.to_be_bytes(), stop.as_ref().map(|it| &it[..]), is_reversed);
                }
                Step::Clone => clones.push((rows.clone(), model.clone())),
                Step::Reload(cut) => rows = loaded(&saved(&rows, cut), cut, &rows).unwrap(),
            }
        }
        for (before, known) in &clones {
            let (changes, mut again) = (rows.changes_since(before), before.clone());
            let differing = known.keys().filter(|key| !model.contains_key(*key)).count()
                + model.iter().filter(|(key, value)| known.get(*key) != Some(value)).count();
            again.apply(&changes);
            assert_eq!((changes.digest().count, again.digest()), (differing as u64, rows.digest()));
        }
        for (rows, model) in clones.into_iter().chain([(rows, model)]) {
            check_scan(&rows, &model, &[], None, false);
            let (other, data) = (rows_of(model.iter().rev()), saved(&rows, 1000));
            assert_eq!((other.digest(), data.len() as u64), (rows.digest(), rows.digest().bytes));
            assert!(saved(&other, 70_000) == data);
        }
    }

    #[test]
    fn keys_with_long_common_prefixes_are_found(
        writes in vec((0..20_usize, vec(prop::sample::select(vec![0_u8, 1, 0xff]), 0..7), prop::bool::weighted(0.8)), 1..300),
    ) {
        let (mut rows, mut model) = (Rows::default(), Model::new());
        for (shared, end, is_kept) in writes {
            let (key, value) = ([vec![1; shared], end].concat(), vec![7; 900]);
            assert_eq!(rows.get(&key).is_some(), model.contains_key(&key));
            rows.set(&key, is_kept.then_some(&value[..]), |_| ());
            let _before = if is_kept { model.insert(key, value) } else { model.remove(&key) };
        }
        assert!(model.keys().all(|key| rows.get(key).is_some()));
        check_scan(&rows, &model, &[], None, false);
    }

    #[test]
    fn any_changed_or_missing_byte_is_noticed(at in any::<prop::sample::Index>(), flip in 1..=255_u8) {
        let model: Model = (0..200_u8).map(|number| (vec![number], vec![number; usize::from(number)])).collect();
        let rows = rows_of(model.iter());
        let mut data = saved(&rows, 1000);
        let at = at.index(data.len());
        assert_eq!(loaded(&data[..at], 500, &rows).err(), Some(Damage));
        data[at] ^= flip;
        assert_eq!(loaded(&data, 500, &rows).err(), Some(Damage));
    }

    #[test]
    fn keys_keep_their_order_and_their_parts(
        (one, other, cut) in vec(0..4_u8, 1..4).prop_flat_map(|kinds| {
            let parts = || kinds.iter().map(|kind| part(*kind)).collect::<Vec<_>>();
            (parts(), parts(), 0..=kinds.len())
        }),
    ) {
        let (whole, prefix) = (encoded(&one), encoded(&other[..cut]));
        assert_eq!(whole.cmp(&prefix), one[..].cmp(&other[..cut]));
        let beyond = [&prefix[..], &[key::BEYOND]].concat();
        assert_eq!(prefix <= whole && whole < beyond, one.starts_with(&other[..cut]));
        let mut rest = &whole[..];
        assert_eq!(std::iter::from_fn(|| key::take(&mut rest)).collect::<Vec<_>>(), one);
    }
}

#[test]
fn rows_in_another_order_are_refused() {
    let model: Model = [(b"a".to_vec(), b"1".to_vec()), (b"b".to_vec(), b"2".to_vec())].into();
    let rows = rows_of(model.iter());
    assert_eq!(saved(&rows, 100), b"\x03\x01a1\x03\x01b2");
    assert_eq!(loaded(b"\x03\x01b2\x03\x01a1", 100, &rows).err(), Some(Damage));
}

/// The tree has several levels only with thousands of pages.
#[test]
fn changes_are_found_under_a_deep_index() {
    let (mut rows, mut number) = (Rows::default(), 1_u32);
    (0..60_000_u32).for_each(|key| rows.set(&key.to_be_bytes(), Some(&[1; 600]), |_| ()));
    for turn in 2..60_u8 {
        let mut before = rows.clone();
        for _ in 0..turn {
            number = number.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let (first, value) = ((number >> 8) % 70_000, [turn; 700]);
            for key in first..first + 1 + (number >> 4) % 200 {
                rows.set(&key.to_be_bytes(), (number >> 30 != 0).then_some(&value), |_| ());
            }
        }
        before.apply(&rows.changes_since(&before));
        assert_eq!(before.digest(), rows.digest());
    }
    let mut scan = rows.scan(&[], None, false);
    let keys: Vec<_> = std::iter::from_fn(|| scan.next_row().map(|(key, _)| key.to_vec())).collect();
    assert_eq!(keys.len() as u64, rows.digest().count);
    for stride in [7, 3, 2, 1] {
        keys.iter().step_by(stride).for_each(|key| rows.set(key, None, |_| ()));
        let mut scan = rows.scan(&[], None, true);
        assert_eq!(std::iter::from_fn(|| scan.next_row().map(|_| ())).count() as u64, rows.digest().count);
    }
    assert_eq!(rows.digest(), Rows::default().digest());
}
