//! `Rows`: the content of a table at one moment, which any thread may read, save and load.

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};
use sequencer_table::{Builder, Damage, Digest, Loader, Saver, Scan};

use super::samples::{Form, READ_MAX};
use super::{Content, keys, split_expiring};

const PIECE_BYTES: usize = 1 << 20;

/// The content of a table at one moment.
#[pyclass]
pub(crate) struct Rows(pub(super) Content);

fn damaged(damage: Damage) -> PyErr {
    PyValueError::new_err(damage.to_string())
}

#[pymethods]
impl Rows {
    #[new]
    fn new() -> Self {
        Self(Content::default())
    }

    /// Read rows that `pieces` has given, and that may be cut anywhere.
    #[staticmethod]
    fn load(
        pieces: &Bound<'_, PyAny>,
        count: u64,
        digest: [u8; 16],
        size: u64,
        cursor: Vec<u8>,
    ) -> PyResult<Self> {
        let mut loader = Loader::default();
        for piece in pieces.try_iter()? {
            let piece = piece?.cast_into::<PyBytes>()?;
            let bytes = piece.as_bytes();
            pieces.py().detach(|| loader.add(bytes)).map_err(damaged)?;
        }
        let rows = loader.finish(Digest { count, sum: u128::from_le_bytes(digest), bytes: size });
        Ok(Self(Content { rows: rows.map_err(damaged)?, cursor }))
    }

    fn __len__(&self) -> usize {
        self.0.rows.digest().count as usize
    }

    #[getter]
    fn digest(&self) -> [u8; 16] {
        self.0.rows.digest().sum.to_le_bytes()
    }

    #[getter]
    fn size(&self) -> u64 {
        self.0.rows.digest().bytes
    }

    #[getter]
    fn cursor(&self) -> &[u8] {
        &self.0.cursor
    }

    /// Return the rows that were written since an earlier state, and a mark for each one that was removed.
    fn changes_since(&self, py: Python<'_>, before: &Self) -> Self {
        let rows = py.detach(|| self.0.rows.changes_since(&before.0.rows));
        Self(Content { rows, cursor: self.0.cursor.clone() })
    }

    /// Write and remove rows as `changes_since` has found, and take its cursor. Clones stay as they are.
    fn apply(&mut self, py: Python<'_>, changes: &Self) {
        py.detach(|| self.0.rows.apply(&changes.0.rows));
        self.0.cursor.clone_from(&changes.0.cursor);
    }

    fn copy(&self) -> Self {
        Self(self.0.clone())
    }

    /// Return these keys with other values, which come in the order of `scan`. Ends and marks of removed rows stay.
    #[pyo3(signature = (values, *, is_expiring))]
    fn with_values(&self, values: &Bound<'_, PyAny>, is_expiring: bool) -> PyResult<Self> {
        let (mut values, mut built) = (values.try_iter()?, Builder::default());
        let mut scan = self.0.rows.scan(&[], None, false);
        while let Some((key, row)) = scan.next_row() {
            if row.is_empty() {
                built.push(key, row);
                continue;
            }
            let value = values.next().ok_or_else(|| PyValueError::new_err("a value is missing"))??;
            let end = if is_expiring { &row[..row.len() - split_expiring(row).1.len()] } else { &[] };
            built.push(key, &[end, value.cast::<PyBytes>()?.as_bytes()].concat());
        }
        Ok(Self(Content { rows: built.finish(), cursor: self.0.cursor.clone() }))
    }

    /// Return one row of up to `count` kinds among some rows from an encoded key on, and the key of the next row.
    #[pyo3(signature = (start, count, ignored, *, is_expiring, is_tagged))]
    fn samples(
        &self,
        py: Python<'_>,
        start: &[u8],
        count: usize,
        ignored: Vec<Vec<u8>>,
        is_expiring: bool,
        is_tagged: bool,
    ) -> (Self, Option<Vec<u8>>) {
        let pick = || Form { is_expiring, is_tagged, ignored }.pick(&self.0.rows, start, count);
        // Getting the interpreter back may take longer than reading a few rows.
        let (rows, next) = if self.__len__() > READ_MAX { py.detach(pick) } else { pick() };
        (Self(Content { rows, cursor: Vec::new() }), next)
    }

    /// Return an iterator over the saved form.
    fn pieces(&self) -> Pieces {
        Pieces(Saver::new(&self.0.rows))
    }

    /// Return an iterator over the rows between two encoded keys.
    #[pyo3(signature = (start=&[][..], stop=None, *, is_reversed=false, is_expiring=false))]
    fn scan(&self, start: &[u8], stop: Option<&[u8]>, is_reversed: bool, is_expiring: bool) -> RowScan {
        RowScan { scan: self.0.rows.scan(start, stop, is_reversed), is_expiring }
    }
}

/// Iterator over the saved form of rows. Other threads run while it makes a large piece.
#[pyclass]
struct Pieces(Saver);

#[pymethods]
impl Pieces {
    fn __iter__(slf: PyRef<'_, Self>) -> PyRef<'_, Self> {
        slf
    }

    fn __next__<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyBytes>>> {
        let (is_large, mut make) = (self.0.left() > PIECE_BYTES as u64 / 2, || self.0.piece(PIECE_BYTES));
        let piece = if is_large { py.detach(make) } else { make() }.map_err(damaged)?;
        Ok((!piece.is_empty()).then(|| PyBytes::new(py, &piece)))
    }
}

/// Iterator over key, encoded value and end of rows. Those that do not expire have the end 0.
#[pyclass]
struct RowScan {
    scan: Scan,
    is_expiring: bool,
}

#[pymethods]
impl RowScan {
    fn __iter__(slf: PyRef<'_, Self>) -> PyRef<'_, Self> {
        slf
    }

    fn __next__<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyTuple>>> {
        while let Some((key, row)) = self.scan.next_row() {
            // Among changes, an empty value marks a removed row.
            if !row.is_empty() {
                let (end_ns, value) = if self.is_expiring { split_expiring(row) } else { (0, row) };
                return (keys::decode(py, key)?, PyBytes::new(py, value), end_ns).into_pyobject(py).map(Some);
            }
        }
        Ok(None)
    }
}
