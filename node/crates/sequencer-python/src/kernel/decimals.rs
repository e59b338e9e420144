//! The precision of decimals while the code of a service runs. `sequencer._decimals` has the rule.
//!
//! Invariant: under the rules `Exact`, each method starts with the same precision, whatever an earlier one has set. Earlier rules keep the code's own.

use std::cell::Cell;

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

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
        context.setattr(intern!(py, "prec"), PRECISION)?;
    } else if let Some(precision) = own {
        OWN_PRECISION.set(None);
        context(py)?.setattr(intern!(py, "prec"), precision)?;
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
