//! Native part of `Table` and `ExpiringTable`; `sequencer.state_machine.tables` adds the rest.
//!
//! Invariant: no Python code runs while the rows are locked, and a write that fails changes nothing.

mod freeing;
mod keys;
pub(crate) mod requests;
mod rows;
mod samples;
pub(crate) mod writes;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock};

use pyo3::exceptions::{PyException, PyKeyError, PyMemoryError, PyRecursionError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyTuple};

use crate::kernel::{FlatCodec, locked};
use keys::KeyType;
pub(crate) use rows::Rows;
pub(crate) use writes::forbid_writes;
use writes::{Undo, may_write, note};

/// Rows that each `put` examines.
const SWEPT: usize = 8;
/// A value that expires is an array in msgpack: these bytes, its end in ns, and the value.
const EXPIRING: [u8; 2] = [0x92, 0xcf];
const USUAL_ROW_BYTES: usize = 256;
const ROW_BYTES_MAX: usize = 1 << 30;

/// The state of a table.
#[derive(Clone, Default)]
pub(crate) struct Content {
    rows: sequencer_table::Rows,
    /// Key from which the next `put` looks for expired rows.
    cursor: Vec<u8>,
}

struct Types {
    key: KeyType,
    encode: Py<PyAny>,
    decode: Py<PyAny>,
    flat: Option<Py<FlatCodec>>,
}

/// Base class of tables.
#[pyclass(frozen, subclass)]
#[derive(Default)]
pub(crate) struct TableCore {
    content: Mutex<Content>,
    types: OnceLock<Types>,
    /// Whether another table has taken its attribute.
    is_replaced: AtomicBool,
}

/// Returns end and value of an expiring row.
fn split_expiring(row: &[u8]) -> (u64, &[u8]) {
    let found = row.strip_prefix(&EXPIRING).and_then(<[u8]>::split_first_chunk);
    found.map_or((u64::MAX, row), |(end, value)| (u64::from_be_bytes(*end), value))
}

/// Returns the start of an expiring row; its value follows.
fn expiring_row(end_ns: u64) -> Vec<u8> {
    let mut row = Vec::with_capacity(USUAL_ROW_BYTES);
    row.extend_from_slice(&EXPIRING);
    row.extend_from_slice(&end_ns.to_be_bytes());
    row
}

/// Returns the error that a method of the Python class makes.
#[cold]
fn refusal<'py>(
    table: &Bound<'py, TableCore>,
    method: &str,
    facts: impl pyo3::call::PyCallArgs<'py>,
) -> PyErr {
    table.call_method1(method, facts).map_or_else(|error| error, PyErr::from_value)
}

impl TableCore {
    fn content(&self) -> MutexGuard<'_, Content> {
        locked(&self.content)
    }

    #[inline]
    fn types<'a>(slf: &'a Bound<'_, Self>) -> PyResult<&'a Types> {
        slf.get().types.get().ok_or_else(|| refusal(slf, "_unbound_error", ()))
    }

    fn check_writable(slf: &Bound<'_, Self>) -> PyResult<()> {
        Self::types(slf)?;
        if slf.get().is_replaced.load(Ordering::Relaxed) {
            return Err(refusal(slf, "_replaced_error", ()));
        }
        if may_write() { Ok(()) } else { Err(refusal(slf, "_read_only_error", ())) }
    }

    /// Decodes the part of a key's value that `select` returns. An object of another type is no key of any row.
    fn read<'py>(
        slf: &Bound<'py, Self>,
        key: &Bound<'py, PyAny>,
        select: impl FnOnce(&[u8]) -> Option<&[u8]>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let (py, types) = (slf.py(), Self::types(slf)?);
        let Some(key) = types.key.encode(key)? else { return Ok(None) };
        let value =
            slf.get().content().rows.get(&key).as_deref().and_then(select).map(|it| PyBytes::new(py, it));
        let Some(value) = value else { return Ok(None) };
        match types.flat.as_ref().and_then(|flat| flat.get().decode(py, value.as_bytes())) {
            None => types.decode.bind(py).call1((value,)).map(Some),
            found => Ok(found),
        }
    }

    /// Encodes a row that is to be written: appends its value to `row`, and returns its key.
    fn encode<'py>(
        slf: &Bound<'py, Self>,
        key: &Bound<'py, PyAny>,
        value: &Bound<'py, PyAny>,
        row: &mut Vec<u8>,
    ) -> PyResult<Vec<u8>> {
        Self::check_writable(slf)?;
        let (py, types) = (slf.py(), Self::types(slf)?);
        let encoded_key = types.key.encode(key)?.ok_or_else(|| refusal(slf, "_key_error", (key,)))?;
        let start = row.len();
        if types.flat.as_ref().is_some_and(|flat| flat.get().encode(value, row).is_some())
            && encoded_key.len() + row.len() <= ROW_BYTES_MAX
        {
            return Ok(encoded_key);
        }
        row.truncate(start);
        let round_trip = || {
            let encoded = types.encode.bind(py).call1((value,))?.cast_into::<PyBytes>()?;
            let again = types.decode.bind(py).call1((&encoded,))?;
            let is_equal = again.eq(value)? || slf.call_method1("_is_alike", (value, &again))?.is_truthy()?;
            PyResult::Ok((is_equal, again, encoded))
        };
        match round_trip() {
            Ok((true, _, encoded)) if encoded_key.len() + encoded.as_bytes().len() > ROW_BYTES_MAX => {
                Err(refusal(slf, "_size_error", (ROW_BYTES_MAX,)))
            }
            Ok((true, _, encoded)) => {
                if crate::kernel::decimals::may_be_too_long(encoded.as_bytes()) {
                    slf.call_method1("_check_decimals", (value,))?;
                }
                row.extend_from_slice(encoded.as_bytes());
                Ok(encoded_key)
            }
            Ok((false, again, _)) => Err(refusal(slf, "_value_error", (key, value, again))),
            // These depend on the replica, and not on the value.
            Err(error)
                if !error.is_instance_of::<PyException>(py)
                    || error.is_instance_of::<PyMemoryError>(py)
                    || error.is_instance_of::<PyRecursionError>(py) =>
            {
                Err(error)
            }
            Err(error) => Err(refusal(slf, "_value_error", (key, value, error.into_value(py)))),
        }
    }

    /// Sets or removes a row, and returns whether it existed.
    fn set(slf: &Bound<'_, Self>, key: Vec<u8>, value: Option<&[u8]>) -> bool {
        let mut old = None;
        slf.get().content().rows.set(&key, value, |it| old = Some(it.to_vec()));
        let existed = old.is_some();
        note(slf, Undo::Row(key, old));
        existed
    }

    /// Sets an expiring row. With the time of the input, also frees some rows that have ended.
    fn put(slf: &Bound<'_, Self>, key: Vec<u8>, row: &[u8], now_ns: Option<u64>) {
        if let Some(now_ns) = now_ns {
            Self::sweep(slf, now_ns);
        }
        Self::set(slf, key, Some(row));
    }

    /// Frees the expired rows among the next few, and moves the cursor behind them.
    fn sweep(slf: &Bound<'_, Self>, now_ns: u64) {
        let (mut expired, mut next) = (Vec::new(), Vec::new());
        let mut content = slf.get().content();
        content.rows.peek_from(&content.cursor).take(SWEPT + 1).enumerate().for_each(
            |(index, (row, key))| {
                if index == SWEPT {
                    next = key();
                } else if split_expiring(row).0 <= now_ns {
                    expired.push(key());
                }
            },
        );
        let before = std::mem::replace(&mut content.cursor, next);
        drop(content);
        note(slf, Undo::Cursor(before));
        for key in expired {
            Self::set(slf, key, None);
        }
    }
}

#[pymethods]
impl TableCore {
    #[new]
    #[pyo3(signature = (*_arguments, **_keywords))]
    fn new(_arguments: &Bound<'_, PyTuple>, _keywords: Option<&Bound<'_, PyDict>>) -> Self {
        Self::default()
    }

    /// Give a new table its types.
    fn _bind(&self, key: KeyType, encode: Py<PyAny>, decode: Py<PyAny>, flat: Option<Py<FlatCodec>>) {
        self.types.get_or_init(|| Types { key, encode, decode, flat });
    }

    /// Give a new table its content. This is no write.
    fn _load(&self, rows: &Rows) {
        *self.content() = rows.0.clone();
    }

    /// Return a clone of the content.
    fn _rows(slf: &Bound<'_, Self>) -> PyResult<Rows> {
        Self::types(slf)?;
        Ok(Rows(slf.get().content().clone()))
    }

    /// Refuse all further writes, because another table takes the attribute.
    fn _retire(slf: &Bound<'_, Self>) -> PyResult<()> {
        Self::check_writable(slf)?;
        slf.get().is_replaced.store(true, Ordering::Relaxed);
        note(slf, Undo::Replaced);
        Ok(())
    }

    /// Remove all rows.
    fn _clear(slf: &Bound<'_, Self>) -> PyResult<()> {
        Self::check_writable(slf)?;
        let before = std::mem::take(&mut *slf.get().content());
        note(slf, Undo::All(before));
        Ok(())
    }

    /// Remove a key; return whether the table had it.
    fn _remove(slf: &Bound<'_, Self>, key: &Bound<'_, PyAny>) -> PyResult<bool> {
        Self::check_writable(slf)?;
        Ok(Self::types(slf)?.key.encode(key)?.is_some_and(|key| Self::set(slf, key, None)))
    }

    /// Return the encoded first parts of a key.
    fn _bound(slf: &Bound<'_, Self>, key: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
        Self::types(slf)?.key.encode_prefix(key)?.ok_or_else(|| refusal(slf, "_key_error", (key,)))
    }

    /// Return the value of an expiring row, unless it has ended at this time.
    fn _get_at<'py>(
        slf: &Bound<'py, Self>,
        key: &Bound<'py, PyAny>,
        now_ns: u64,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        Self::read(slf, key, |row| {
            Some(split_expiring(row)).filter(|(end_ns, _)| now_ns < *end_ns).map(|it| it.1)
        })
    }

    /// Write an expiring row. With the time of the input, also free some rows that have ended.
    fn _put_until(
        slf: &Bound<'_, Self>,
        key: &Bound<'_, PyAny>,
        value: &Bound<'_, PyAny>,
        end_ns: u64,
        now_ns: Option<u64>,
    ) -> PyResult<()> {
        let mut row = expiring_row(end_ns);
        let key = Self::encode(slf, key, value, &mut row)?;
        Self::put(slf, key, &row, now_ns);
        Ok(())
    }
}

/// Base class of `Table`, with the operators of a mapping.
#[pyclass(frozen, subclass, mapping, extends = TableCore)]
pub(crate) struct TableMapping;

#[pymethods]
impl TableMapping {
    #[new]
    #[pyo3(signature = (*_arguments, **_keywords))]
    fn new(
        _arguments: &Bound<'_, PyTuple>,
        _keywords: Option<&Bound<'_, PyDict>>,
    ) -> PyClassInitializer<Self> {
        PyClassInitializer::from(TableCore::default()).add_subclass(Self)
    }

    fn __len__(slf: &Bound<'_, Self>) -> PyResult<usize> {
        TableCore::types(slf.as_super())?;
        Ok(slf.as_super().get().content().rows.digest().count as usize)
    }

    fn __contains__(slf: &Bound<'_, Self>, key: &Bound<'_, PyAny>) -> PyResult<bool> {
        let key = TableCore::types(slf.as_super())?.key.encode(key)?;
        Ok(key.is_some_and(|key| slf.as_super().get().content().rows.get(&key).is_some()))
    }

    fn __getitem__<'py>(slf: &Bound<'py, Self>, key: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        TableCore::read(slf.as_super(), key, |it| Some(it))?.ok_or_else(|| missing(key))
    }

    /// Return the value of a key, or `default` if the table lacks it.
    #[pyo3(signature = (key, default=None))]
    fn get<'py>(
        slf: &Bound<'py, Self>,
        key: &Bound<'py, PyAny>,
        default: Option<Bound<'py, PyAny>>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        Ok(TableCore::read(slf.as_super(), key, |it| Some(it))?.or(default))
    }

    fn __setitem__(slf: &Bound<'_, Self>, key: &Bound<'_, PyAny>, value: &Bound<'_, PyAny>) -> PyResult<()> {
        let mut row = Vec::with_capacity(USUAL_ROW_BYTES);
        let key = TableCore::encode(slf.as_super(), key, value, &mut row)?;
        TableCore::set(slf.as_super(), key, Some(&row));
        Ok(())
    }

    fn __delitem__(slf: &Bound<'_, Self>, key: &Bound<'_, PyAny>) -> PyResult<()> {
        if TableCore::_remove(slf.as_super(), key)? { Ok(()) } else { Err(missing(key)) }
    }
}

fn missing(key: &Bound<'_, PyAny>) -> PyErr {
    PyKeyError::new_err((key.clone().unbind(),))
}
