//! Converts between the keys in Python and their bytes.

use pyo3::exceptions::{PyOverflowError, PyUnicodeEncodeError, PyValueError};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyInt, PyString, PyTuple, PyType};
use sequencer_table::key::{self, Part, TUPLE};

/// Declared type of the keys: a letter for each part (`i`, `s`, `b` or `u`), and whether they are tuples.
#[derive(FromPyObject)]
pub(super) struct KeyType(Vec<u8>, bool);

fn uuid(py: Python<'_>) -> PyResult<&Bound<'_, PyType>> {
    static UUID: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    UUID.import(py, "uuid", "UUID")
}

impl KeyType {
    /// Encodes a key; `None` if it is not of this type.
    #[inline]
    pub(super) fn encode(&self, found: &Bound<'_, PyAny>) -> PyResult<Option<Vec<u8>>> {
        if self.1 && found.cast::<PyTuple>().is_ok_and(|parts| parts.len() < self.0.len()) {
            return Ok(None);
        }
        self.encode_prefix(found)
    }

    /// Encodes a key, or the first parts of one.
    pub(super) fn encode_prefix(&self, found: &Bound<'_, PyAny>) -> PyResult<Option<Vec<u8>>> {
        let mut bytes = Vec::with_capacity(64);
        if !self.1 {
            return Ok(push(&mut bytes, self.0[0], found)?.then_some(bytes));
        }
        let Some(parts) = found.cast::<PyTuple>().ok().filter(|it| it.len() <= self.0.len()) else {
            return Ok(None);
        };
        bytes.push(TUPLE);
        for (kind, part) in self.0.iter().zip(parts) {
            if !push(&mut bytes, *kind, &part)? {
                return Ok(None);
            }
        }
        Ok(Some(bytes))
    }
}

/// Appends a part, and returns whether it is of this kind.
#[inline]
fn push(bytes: &mut Vec<u8>, kind: u8, found: &Bound<'_, PyAny>) -> PyResult<bool> {
    let py = found.py();
    let part = match kind {
        b's' if found.is_instance_of::<PyString>() => {
            found.cast::<PyString>()?.to_str().map(|it| Part::Text(it.as_bytes()))
        }
        b'b' if found.is_instance_of::<PyBytes>() => Ok(Part::Bytes(found.cast::<PyBytes>()?.as_bytes())),
        b'i' if found.is_instance_of::<PyInt>() => {
            found.extract::<i64>().map(i128::from).or_else(|_| found.extract()).map(Part::Int)
        }
        b'u' if found.is_instance(uuid(py)?)? => found.getattr(intern!(py, "int"))?.extract().map(Part::Uuid),
        _ => return Ok(false),
    };
    match part {
        Ok(part) => key::push(bytes, part),
        Err(error)
            if error.is_instance_of::<PyOverflowError>(py)
                || error.is_instance_of::<PyUnicodeEncodeError>(py) =>
        {
            return Ok(false);
        }
        Err(error) => return Err(error),
    }
    Ok(true)
}

/// Decodes a key, which describes itself.
pub(super) fn decode<'py>(py: Python<'py>, mut bytes: &[u8]) -> PyResult<Bound<'py, PyAny>> {
    let Some(mut rest) = bytes.strip_prefix(&[TUPLE]) else { return take(py, &mut bytes) };
    let parts = std::iter::from_fn(|| (!rest.is_empty()).then(|| take(py, &mut rest)));
    Ok(PyTuple::new(py, parts.collect::<PyResult<Vec<_>>>()?)?.into_any())
}

fn take<'py>(py: Python<'py>, bytes: &mut &[u8]) -> PyResult<Bound<'py, PyAny>> {
    let invalid = || PyValueError::new_err("a key of a table cannot be decoded");
    Ok(match key::take(bytes).ok_or_else(invalid)? {
        Part::Int(number) => match i64::try_from(number) {
            Ok(small) => small.into_pyobject(py)?.into_any(),
            Err(_) => number.into_pyobject(py)?.into_any(),
        },
        Part::Text(text) => PyString::new(py, str::from_utf8(&text).map_err(|_| invalid())?).into_any(),
        Part::Bytes(content) => PyBytes::new(py, &content).into_any(),
        Part::Uuid(number) => uuid(py)?.call1((py.None(), PyBytes::new(py, &number.to_be_bytes())))?,
    })
}
