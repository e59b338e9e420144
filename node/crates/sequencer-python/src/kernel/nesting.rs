//! Finds msgpack that is nested too deeply. Python's own limit depends on the stack of the caller, so replicas could not agree on it.

/// Deepest nesting of arrays and maps that a strict epoch decodes: half of Python's limit.
pub(super) const DEPTH_MAX: usize = 500;

/// Returns whether a payload has more than [`DEPTH_MAX`] levels, before any other fault.
#[inline]
pub(super) fn is_too_deep(payload: &[u8]) -> bool {
    // Each level takes a byte.
    payload.len() > DEPTH_MAX && scan(payload).unwrap_or(false)
}

fn scan(mut rest: &[u8]) -> Option<bool> {
    // Numbers of the values that each open level still lacks; the first is that of the payload itself.
    let mut missing = [0u64; DEPTH_MAX + 1];
    let mut depth = 0;
    missing[0] = 1;
    loop {
        while missing[depth] == 0 {
            depth = depth.checked_sub(1)?;
        }
        missing[depth] -= 1;
        let values = msgpack_head(&mut rest)?;
        if values > 0 {
            depth += 1;
            let Some(level) = missing.get_mut(depth) else { return Some(true) };
            *level = values;
        }
    }
}

/// Return the end of so many values of msgpack from an offset on; `None` if the data ends before.
#[pyo3::pyfunction]
pub(crate) fn msgpack_end(data: &[u8], start: usize, mut count: u64) -> Option<usize> {
    let mut rest = data.get(start..)?;
    while count > 0 {
        count = count - 1 + msgpack_head(&mut rest)?;
    }
    Some(data.len() - rest.len())
}

/// Takes a value, or only the head of an array or a map. Returns the number of values that belong to that head.
#[inline]
pub(crate) fn msgpack_head(rest: &mut &[u8]) -> Option<u64> {
    let first = number(rest, 1)?;
    let (bytes, values) = match first {
        0x80..=0x8f => (0, 2 * (first & 15)),
        0x90..=0x9f => (0, first & 15),
        0xa0..=0xbf => (first & 31, 0),
        0xc4..=0xc6 => (number(rest, 1 << (first - 0xc4))?, 0),
        0xc7..=0xc9 => (number(rest, 1 << (first - 0xc7))? + 1, 0),
        0xca..=0xcb => (4 << (first - 0xca), 0),
        0xcc..=0xd3 => (1 << (first & 3), 0),
        0xd4..=0xd8 => ((1 << (first - 0xd4)) + 1, 0),
        0xd9..=0xdb => (number(rest, 1 << (first - 0xd9))?, 0),
        0xdc..=0xdd => (0, number(rest, 2 << (first - 0xdc))?),
        0xde..=0xdf => (0, 2 * number(rest, 2 << (first - 0xde))?),
        _ => (0, 0),
    };
    *rest = rest.get(usize::try_from(bytes).ok()?..)?;
    Some(values)
}

/// Takes a big-endian number of this many bytes.
#[inline]
pub(super) fn number(rest: &mut &[u8], bytes: usize) -> Option<u64> {
    Some(rest.split_off(..bytes)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}
