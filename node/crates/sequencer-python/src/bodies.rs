//! Access to bodies of frames, records and named requests by the names of their fields, as defined in `sequencer-wire`.

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict};
use sequencer_wire::{
    Body, Encoded, FrameKind, LogVersion, Named, NamedRequest, OutputSender, Position, Record, Value,
    WireError, header_kind, peek_length, skim_frames,
};

use crate::error::Error;
use crate::inputs::Head;

/// Kind of the frame, source sequence and payload.
type Parts<'py> = (u8, u64, Bound<'py, PyBytes>);

/// Owned value, from which a body can borrow.
#[derive(FromPyObject)]
enum Owned {
    Number(u64),
    Text(String),
    Bytes(Vec<u8>),
}

/// Keyword arguments that give the values of fields.
struct Fields(Vec<(String, Owned)>);

impl Fields {
    fn extract(values: Option<&Bound<'_, PyDict>>) -> PyResult<Self> {
        let pairs = values.into_iter().flatten().map(|(name, value)| Ok((name.extract()?, value.extract()?)));
        pairs.collect::<PyResult<_>>().map(Self)
    }

    fn get(&self, name: &str) -> Option<Value<'_>> {
        let (_, value) = self.0.iter().find(|(known, _)| known == name)?;
        Some(match value {
            Owned::Number(number) => Value::Number(*number),
            Owned::Text(text) => Value::Text(text),
            Owned::Bytes(bytes) => Value::Bytes(bytes),
        })
    }

    fn variant<'a, T: Named<'a>>(&'a self, name: &str) -> PyResult<T> {
        let found = T::from_values(name, &|field| self.get(field));
        found
            .ok_or_else(|| invalid(format!("no record or request of this sort is called {name:?}")))?
            .map_err(invalid)
    }
}

fn invalid(problem: impl std::fmt::Display) -> PyErr {
    PyValueError::new_err(problem.to_string())
}

fn kind_of(kind: u8) -> Result<FrameKind, Error> {
    FrameKind::try_from(kind).map_err(|kind| Error::UnknownKind { kind })
}

fn to_parts<'py>(py: Python<'py>, encoded: &Encoded) -> Parts<'py> {
    (encoded.kind as u8, encoded.sequence, PyBytes::new(py, &encoded.body))
}

fn to_dict<'py>(py: Python<'py>, values: Vec<(&str, Value<'_>)>) -> PyResult<Bound<'py, PyDict>> {
    let found = PyDict::new(py);
    for (name, value) in values {
        match value {
            Value::Number(number) => found.set_item(name, number)?,
            Value::Word(text) | Value::Text(text) => found.set_item(name, text)?,
            Value::Bytes(bytes) => found.set_item(name, PyBytes::new(py, bytes))?,
            Value::Members(members) => {
                let shown = members.as_slice().iter().map(|one| (one.id.0, one.role.name(), one.data));
                found.set_item(name, shown.collect::<Vec<_>>())?;
            }
        }
    }
    Ok(found)
}

/// Encode the body of a frame of this kind from the values of its fields.
#[pyfunction]
#[pyo3(signature = (kind, **values))]
pub(crate) fn encode_body<'py>(
    py: Python<'py>,
    kind: u8,
    values: Option<&Bound<'py, PyDict>>,
) -> PyResult<Bound<'py, PyBytes>> {
    let fields = Fields::extract(values)?;
    let body = Body::from_values(kind_of(kind)?, &|name| fields.get(name)).map_err(invalid)?;
    Ok(PyBytes::new(py, &Encoded::of(&body, 0).body))
}

/// Return the values of a body's fields by name; `None` if this release does not know the layout.
#[pyfunction]
pub(crate) fn decode_body<'py>(
    py: Python<'py>,
    kind: u8,
    body: &[u8],
) -> PyResult<Option<Bound<'py, PyDict>>> {
    let body = Body::decode_known(kind_of(kind)?, body).ok();
    body.map(|body| to_dict(py, body.values())).transpose()
}

/// Encode a record from its name and the values of its fields.
#[pyfunction]
#[pyo3(signature = (record, /, **values))]
pub(crate) fn encode_record<'py>(
    py: Python<'py>,
    record: &str,
    values: Option<&Bound<'py, PyDict>>,
) -> PyResult<Parts<'py>> {
    let fields = Fields::extract(values)?;
    let record: Record<'_> = fields.variant(record)?;
    let encoded = record.encode();
    let body = Body::decode(encoded.kind, &encoded.body).map_err(invalid)?;
    let decoded = Record::of(&body, 0, encoded.sequence);
    if decoded.is_none_or(|decoded| decoded.variant() != record.variant()) {
        return Err(invalid(format!(
            "these values would not be read as the record {}",
            record.variant().name
        )));
    }
    Ok(to_parts(py, &encoded))
}

/// Return the name and the fields of the record in a frame; `None` for an ordinary frame.
#[pyfunction]
#[pyo3(signature = (kind, body, *, epoch, sequence))]
pub(crate) fn decode_record<'py>(
    py: Python<'py>,
    kind: u8,
    body: &[u8],
    epoch: u32,
    sequence: u64,
) -> PyResult<Option<(&'static str, Bound<'py, PyDict>)>> {
    let body = Body::decode_known(kind_of(kind)?, body).ok();
    let record = body.and_then(|body| Record::of(&body, epoch, sequence));
    record.map(|record| Ok((record.variant().name, to_dict(py, record.values())?))).transpose()
}

/// Position, end, name and fields of a typed record.
type Found<'py> = (u64, u64, &'static str, Bound<'py, PyDict>);

/// Return the typed records of a service in whole frames that are already verified.
#[pyfunction]
#[pyo3(signature = (frames, *, at, service))]
pub(crate) fn find_records<'py>(
    py: Python<'py>,
    frames: &[u8],
    at: u64,
    service: u32,
) -> PyResult<Vec<Found<'py>>> {
    let (mut found, mut rest, mut at) = (Vec::new(), frames, Position(at));
    while !rest.is_empty() {
        let needed = peek_length(rest, at).map_err(Error::from)?;
        let truncated = || Error::from(WireError::Truncated { at, needed, available: rest.len() });
        let (frame, behind) = rest.split_at_checked(needed).ok_or_else(truncated)?;
        let end = at.advanced(needed as u64);
        let head = Head { frame, kind: FrameKind::ClusterVersion };
        if header_kind(frame) == Some(head.kind)
            && head.source_id() == service
            && let Some(record) = Record::of(&Body::ClusterVersion(head.payload()), head.epoch(), 0)
        {
            let values = to_dict(py, record.values())?;
            if let Record::Converted(_) = record {
                values.set_item("rules", sequencer_wire::Rules::read(head.schema_version()).number())?;
            }
            found.push((at.0, end.0, record.variant().name, values));
        }
        (rest, at) = (behind, end);
    }
    Ok(found)
}

/// Return whether verified frames have one of this kind and source.
#[pyfunction]
pub(crate) fn has_frame(frames: &[u8], kind: u8, source: u32) -> bool {
    skim_frames(frames).any(|(fields, _)| fields.kind as u8 == kind && fields.source_id == source)
}

/// Encode a named request from its name and the values of its fields.
#[pyfunction]
#[pyo3(signature = (request, /, **values))]
pub(crate) fn encode_request<'py>(
    py: Python<'py>,
    request: &str,
    values: Option<&Bound<'py, PyDict>>,
) -> PyResult<Parts<'py>> {
    let fields = Fields::extract(values)?;
    let request: NamedRequest<'_> = fields.variant(request)?;
    Ok(to_parts(py, &request.encode()))
}

/// Return the number in the log of a version whose code the replicas of `runner` run.
#[pyfunction]
pub(crate) fn encode_version(code: u64, runner: u64) -> PyResult<u64> {
    let version = LogVersion { code, runner };
    if code != runner && LogVersion::read(version.number()) != version {
        return Err(invalid(format!(
            "the log cannot encode a return from version {runner} to version {code}"
        )));
    }
    Ok(version.number())
}

/// Decode the number of a version in the log: the version whose code answers, and the version whose replicas run it.
#[pyfunction]
pub(crate) fn decode_version(number: u64) -> (u64, u64) {
    let LogVersion { code, runner } = LogVersion::read(number);
    (code, runner)
}

/// Return the number with which a replica sends the outputs of an epoch that its version has taken over.
#[pyfunction]
pub(crate) fn successor_number(replica: u32) -> u32 {
    OutputSender { replica, is_successor: true }.number()
}
