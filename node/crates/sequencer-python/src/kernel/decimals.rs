//! The precision of decimals while the code of a service runs. `sequencer._decimals` has the rule.
//!
//! Invariant: under the rules `Exact`, each method starts with the same precision, whatever an earlier one has set. Earlier rules keep the code's own.

use std::cell::Cell;

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyFrozenDict, PyInt, PyList, PyString, PyTuple, PyType};
use pyo3::{ffi, intern};

/// Digits of each result.
pub(crate) const PRECISION: u32 = 160;
/// Digits of a decimal in a message or a row.
pub(crate) const DIGITS_MAX: usize = 38;

thread_local! {
    /// Precision that this thread had before; `None` while it has its own.
    static OWN_PRECISION: Cell<Option<u64>> = const { Cell::new(None) };
}

fn context(py: Python<'_>) -> PyResult<Bound<'_, PyAny>> {
    static GET: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    GET.import(py, "decimal", "getcontext")?.call0()
}

pub(super) fn decimal_class(py: Python<'_>) -> PyResult<&Bound<'_, PyType>> {
    static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    CLASS.import(py, "decimal", "Decimal")
}

/// Returns whether this is the text of a decimal such as `-1.50`, which is so short that no rule limits it.
#[inline]
pub(super) fn is_usual(text: &[u8]) -> bool {
    let mut sides = text.strip_prefix(b"-").unwrap_or(text).splitn(2, |byte| *byte == b'.');
    text.len() < 32 && sides.all(|it| (1..=15).contains(&it.len()) && it.iter().all(u8::is_ascii_digit))
}

/// Sets `prec` of a context through its descriptor, which takes a third of the time of `setattr`.
#[inline]
fn set_precision(context: &Bound<'_, PyAny>, digits: u64) -> PyResult<()> {
    static SETTER: PyOnceLock<(Py<PyAny>, ffi::descrsetfunc)> = PyOnceLock::new();
    let py = context.py();
    let (descriptor, set) = SETTER.get_or_try_init(py, || {
        let descriptor = py.import("decimal")?.getattr("Context")?.getattr("prec")?;
        // SAFETY: this slot of a type is null, or a function with that signature.
        let set: Option<ffi::descrsetfunc> = unsafe {
            std::mem::transmute(ffi::PyType_GetSlot(descriptor.get_type_ptr(), ffi::Py_tp_descr_set))
        };
        set.map(|set| (descriptor.unbind(), set))
            .ok_or_else(|| PyTypeError::new_err("`decimal` is not built in"))
    })?;
    // SAFETY: all three objects are alive, and the descriptor checks their types.
    match unsafe { set(descriptor.as_ptr(), context.as_ptr(), PyInt::new(py, digits).as_ptr()) } {
        0 => Ok(()),
        _ => Err(PyErr::fetch(py)),
    }
}

/// Say whether decimals are exact on this thread, and limited in rows; return the setting before.
#[pyfunction]
#[inline]
pub(crate) fn set_exact(py: Python<'_>, is_exact: bool) -> PyResult<bool> {
    let own = OWN_PRECISION.get();
    if is_exact {
        let context = context(py)?;
        if own.is_none() {
            OWN_PRECISION.set(Some(context.getattr(intern!(py, "prec"))?.extract()?));
        }
        set_precision(&context, PRECISION.into())?;
    } else if let Some(precision) = own {
        OWN_PRECISION.set(None);
        set_precision(&context(py)?, precision)?;
    }
    Ok(own.is_some())
}

/// Return whether decimals are exact on this thread, and msgpack may contain one with too many digits.
///
/// A decimal is text there. So this looks for a long run of digits, at a few bytes only.
#[pyfunction]
#[inline]
pub(crate) fn may_be_too_long(encoded: &[u8]) -> bool {
    let is_digit = |byte: &&u8| byte.is_ascii_digit() || **byte == b'.';
    let run = |at: usize| {
        let (before, behind) = encoded.split_at(at);
        before.iter().rev().take_while(is_digit).count() + behind.iter().take_while(is_digit).count()
    };
    let mut places = (DIGITS_MAX..encoded.len()).step_by(DIGITS_MAX + 1);
    places.any(|at| run(at) > DIGITS_MAX) && OWN_PRECISION.get().is_some()
}

/// Bounds of the decimals in the messages of clients, from `Runner.amounts`.
#[derive(FromPyObject)]
pub(super) struct Amounts {
    /// Maps each class to the names of its fields that may contain a decimal.
    fields: Py<PyAny>,
    whole_digits_max: i64,
    places_max: i64,
}

impl Amounts {
    /// Returns whether the decimals at any depth of a value are within the bounds. After `false`, Python decides.
    pub(super) fn fit(&self, value: &Bound<'_, PyAny>) -> PyResult<bool> {
        let py = value.py();
        if value.is_exact_instance(decimal_class(py)?) {
            return Ok(self.fits(value.str()?.to_str()?));
        }
        let mut fit = true;
        if let Ok(items) = value.cast::<PyDict>() {
            for (key, item) in items {
                fit &= self.fit(&key)? && self.fit(&item)?;
            }
        } else if let Ok(items) = value.cast::<PyFrozenDict>() {
            for (key, item) in items {
                fit &= self.fit(&key)? && self.fit(&item)?;
            }
        } else if value.is_instance_of::<PyTuple>() || value.is_instance_of::<PyList>() {
            for item in value.try_iter()? {
                fit &= self.fit(&item?)?;
            }
        } else {
            for name in self.fields.bind(py).get_item(value.get_type())?.cast::<PyTuple>()? {
                fit &= self.fit(&value.getattr(name.cast::<PyString>()?)?)?;
            }
        }
        Ok(fit)
    }

    /// The same for the text of one decimal, such as `-1.50` or `4E-18`.
    fn fits(&self, text: &str) -> bool {
        let (mut whole, mut places, mut is_fraction) = (0, 0, false);
        let mut exponent = Some(0_i64);
        for (at, byte) in text.bytes().enumerate() {
            match byte {
                b'0'..=b'9' if is_fraction => places += 1,
                b'0'..=b'9' => whole += 1,
                b'.' => is_fraction = true,
                b'-' => {}
                _ => {
                    exponent = text[at..].strip_prefix('E').and_then(|it| it.parse().ok());
                    break;
                }
            }
        }
        exponent.is_some_and(|it| whole + it <= self.whole_digits_max && places - it <= self.places_max)
    }
}
