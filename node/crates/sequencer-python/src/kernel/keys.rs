//! Calls `Keys` of `sequencer.state_machine._keys` around a message whose handlers run once for each key, and emits its replies.

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use sequencer_service::{Head, Outbox, Schema};

pub(super) const NO_SCHEMA: Schema = Schema { id: 0, version: 0 };

/// The keys of one message class.
#[derive(FromPyObject)]
pub(super) struct Keys(Py<PyAny>);

impl Keys {
    /// Returns whether the key is new. Then [`Self::end`] must follow, unless the service halts.
    pub(super) fn begin(
        &self,
        message: &Bound<'_, PyAny>,
        head: &Head<'_>,
        outbox: &mut Outbox,
    ) -> PyResult<bool> {
        let py = message.py();
        let facts = (message, PyBytes::new(py, head.payload), head.time_ns);
        Ok(!emit(&self.0.bind(py).call_method1(intern!(py, "begin"), facts)?, head, outbox)?)
    }

    /// Stores the key. The answer to a refused message is the last output.
    pub(super) fn end(
        &self,
        py: Python<'_>,
        is_refused: bool,
        head: &Head<'_>,
        outbox: &mut Outbox,
    ) -> PyResult<()> {
        let last = is_refused.then(|| outbox.record(outbox.len() - 1)).flatten();
        let refusal = last.map(|it| (it.schema_id, it.schema_version, PyBytes::new(py, it.payload)));
        emit(&self.0.bind(py).call_method1(intern!(py, "end"), (refusal,))?, head, outbox).map(|_| ())
    }

    /// Stores the key of a message that the log skips.
    pub(super) fn skip(
        &self,
        message: &Bound<'_, PyAny>,
        head: &Head<'_>,
        outbox: &mut Outbox,
    ) -> PyResult<()> {
        if self.begin(message, head, outbox)? {
            emit(&self.0.bind(message.py()).call_method1("skip", (head.schema.version,))?, head, outbox)?;
        }
        Ok(())
    }
}

/// Emits a reply, unless it is empty. Returns false for `None`.
fn emit(reply: &Bound<'_, PyAny>, head: &Head<'_>, outbox: &mut Outbox) -> PyResult<bool> {
    let reply: Option<&[u8]> = reply.extract()?;
    if let Some(payload) = reply.filter(|it| !it.is_empty()) {
        outbox.push(NO_SCHEMA, head.at, payload);
    }
    Ok(reply.is_some())
}
