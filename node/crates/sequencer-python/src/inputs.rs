//! `decode_inputs`: converts verified frames of a subscription to the input tuples of state machines.

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyFrozenSet, PyInt, PyList, PyTuple};
use sequencer_wire::bytes::{u16_at, u32_at, u64_at};
use sequencer_wire::{
    FrameKind, HEADER_BYTES, Position, Subject, WireError, header_kind, header_timestamp_ns, peek_length,
};

use crate::error::Error;

/// Size of a frame's position and timestamp.
const TIME_BYTES: usize = 16;
/// Schema ids are 16 bits wide.
const SCHEMA_WORDS: usize = (1 << 16) / 64;

fn bit(kind: FrameKind) -> u64 {
    1 << kind as u8
}

/// Set of requested schemas.
enum Schemas {
    All,
    Some(Box<[u64; SCHEMA_WORDS]>),
}

impl Schemas {
    fn new(schemas: Option<&Bound<'_, PyFrozenSet>>) -> PyResult<Self> {
        let Some(schemas) = schemas else { return Ok(Self::All) };
        let mut bits = Box::new([0; SCHEMA_WORDS]);
        for schema in schemas.iter() {
            let schema: u16 = schema.extract()?;
            bits[usize::from(schema) / 64] |= 1u64 << (schema % 64);
        }
        Ok(Self::Some(bits))
    }

    fn contains(&self, schema: u16) -> bool {
        match self {
            Self::All => true,
            Self::Some(bits) => bits[usize::from(schema) / 64] & (1 << (schema % 64)) != 0,
        }
    }
}

/// Convert whole, verified frames to inputs.
#[pyfunction]
#[pyo3(signature = (frames, *, at, previous_term, kinds, schemas, service = 0))]
pub(crate) fn decode_inputs<'py>(
    py: Python<'py>,
    frames: &[u8],
    at: u64,
    previous_term: u64,
    kinds: u64,
    schemas: Option<&Bound<'py, PyFrozenSet>>,
    service: u32,
) -> PyResult<(Bound<'py, PyList>, Bound<'py, PyBytes>)> {
    // The subscription has already checked the terms. The argument exists because all functions that decode frames have it.
    let _ = previous_term;
    let schemas = Schemas::new(schemas)?;
    // A replica always needs the frames of services, to know which outputs it must still send.
    let wanted = kinds | Subject::Service.kinds();
    let list = PyList::empty(py);
    let mut numbers = Numbers::new(py);
    // Estimate the capacity: most frames are messages of at least this size.
    let mut times = Vec::with_capacity(frames.len() / 64 * TIME_BYTES);
    for found in split(frames, at) {
        let (position, head) = found?;
        times.extend_from_slice(&position.to_le_bytes());
        times.extend_from_slice(&header_timestamp_ns(head.frame).to_le_bytes());
        if wanted & bit(head.kind) != 0 && head.is_wanted(&schemas, service) {
            list.append(head.input(py, position, position + head.frame.len() as u64, &mut numbers)?)?;
        }
    }
    Ok((list, PyBytes::new(py, &times)))
}

/// Splits whole, verified frames, and gives each with its position. Nothing follows an error.
pub(crate) fn split(mut rest: &[u8], mut at: u64) -> impl Iterator<Item = Result<(u64, Head<'_>), Error>> {
    std::iter::from_fn(move || {
        let (frames, position) = (std::mem::take(&mut rest), at);
        (!frames.is_empty()).then(|| {
            let head = Head::first(frames, Position(position))?;
            (rest, at) = (&frames[head.frame.len()..], position + head.frame.len() as u64);
            Ok((position, head))
        })
    })
}

/// Return the kinds among verified frames as a mask, and the offset of the last frame.
#[pyfunction]
pub(crate) fn survey_frames(frames: &[u8]) -> Result<(u64, usize), Error> {
    let (mut kinds, mut last, mut next) = (0, 0, 0);
    while let Some(rest) = frames.get(next..).filter(|rest| rest.len() >= HEADER_BYTES) {
        kinds |= header_kind(rest).map_or(1, bit);
        (last, next) = (next, next + peek_length(rest, Position(next as u64))?);
    }
    Ok((kinds, last))
}

/// Python integer that is kept for the next frame, which often has the same value.
struct Number<'py> {
    value: u64,
    object: Bound<'py, PyInt>,
}

impl<'py> Number<'py> {
    fn new(py: Python<'py>) -> Self {
        Self { value: 0, object: PyInt::new(py, 0) }
    }

    fn get(&mut self, value: u64) -> Bound<'py, PyInt> {
        if value != self.value {
            *self = Self { value, object: PyInt::new(self.object.py(), value) };
        }
        self.object.clone()
    }
}

/// Numbers that a frame often shares with the previous one: it starts where that one ends, and the frames of a batch have one timestamp and often one source.
/// Creating a Python object for each number is a large part of an input's cost.
pub(crate) struct Numbers<'py> {
    place: Number<'py>,
    timestamp_ns: Number<'py>,
    source_id: Number<'py>,
    schema_id: Number<'py>,
}

impl<'py> Numbers<'py> {
    pub(crate) fn new(py: Python<'py>) -> Self {
        let [place, timestamp_ns, source_id, schema_id] = std::array::from_fn(|_| Number::new(py));
        Self { place, timestamp_ns, source_id, schema_id }
    }
}

/// Header of a frame, decoded field by field; `docs/reference/wire.md` describes the layout.
pub(crate) struct Head<'a> {
    pub(crate) frame: &'a [u8],
    pub(crate) kind: FrameKind,
}

impl<'a> Head<'a> {
    fn first(frames: &'a [u8], at: Position) -> Result<Self, WireError> {
        let needed = peek_length(frames, at)?;
        let frame =
            frames.get(..needed).ok_or(WireError::Truncated { at, needed, available: frames.len() })?;
        let kind = header_kind(frame).ok_or(WireError::UnsupportedKind { at, kind: frame[9] })?;
        Ok(Self { frame, kind })
    }

    pub(crate) fn source_id(&self) -> u32 {
        u32_at(self.frame, 12)
    }

    pub(crate) fn schema_id(&self) -> u16 {
        u16_at(self.frame, 40)
    }

    pub(crate) fn schema_version(&self) -> u16 {
        u16_at(self.frame, 42)
    }

    pub(crate) fn epoch(&self) -> u32 {
        u32_at(self.frame, 44)
    }

    pub(crate) fn sequence(&self) -> u64 {
        u64_at(self.frame, 16)
    }

    pub(crate) fn cause(&self) -> u64 {
        u64_at(self.frame, 32)
    }

    pub(crate) fn payload(&self) -> &[u8] {
        &self.frame[HEADER_BYTES..u32_at(self.frame, 0) as usize]
    }

    fn is_wanted(&self, schemas: &Schemas, service: u32) -> bool {
        match self.kind {
            FrameKind::Message => schemas.contains(self.schema_id()),
            // An output of another service is a message for this one.
            FrameKind::Output if service != 0 && self.source_id() != service => {
                schemas.contains(self.schema_id())
            }
            _ => true,
        }
    }

    /// Returns (position, end, timestamp, kind, source, epoch, sequence, schema id, schema version, cause, payload).
    pub(crate) fn input<'py>(
        &self,
        py: Python<'py>,
        position: u64,
        end: u64,
        numbers: &mut Numbers<'py>,
    ) -> PyResult<Bound<'py, PyTuple>> {
        (
            numbers.place.get(position),
            numbers.place.get(end),
            numbers.timestamp_ns.get(header_timestamp_ns(self.frame)),
            self.kind as u8,
            numbers.source_id.get(self.source_id().into()),
            self.epoch(),
            self.sequence(),
            numbers.schema_id.get(self.schema_id().into()),
            self.schema_version(),
            self.cause(),
            PyBytes::new(py, self.payload()),
        )
            .into_pyobject(py)
    }
}
