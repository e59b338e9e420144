//! Runs the methods of a message once for each key, and emits the replies. `sequencer.state_machine._keys` checks the declarations.
//!
//! Invariants:
//! 1. Within its lifetime, one key of one caller reaches validators and handlers at most once. The key is written after them, and so after an undo, and also
//!    for a message that the log skips.
//! 2. A repeat emits only a reply, which no service or reader gets.
//! 3. All replies with an answer for one key have the same answer, and a key without an answer never expires.
//! 4. From the exact rules on, an origin stands directly in front of the outputs of a new key. Two requests that both run have different origins, and a
//!    request that a restore has lost has the same one again within its period: the log time divided by the lifetime of its key.

use std::sync::Mutex;

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString};
use sequencer_service::{Head, Outbox, Schema};
use sequencer_wire::Rules;

use super::{ServiceClock, locked};
use crate::table::TableCore;
use crate::table::requests::{Answer, Count, Digest, Known, RequestRows};

pub(super) const NO_SCHEMA: Schema = Schema { id: 0, version: 0 };

/// A request with a new key, which the table does not have yet.
struct NewRequest {
    caller: String,
    key: String,
    digest: Digest,
    /// `None` without a caller, whose keys have no limit.
    count: Option<Count>,
    answer: Option<Answer>,
    /// Length of the outbox before its methods ran.
    first_output: usize,
}

/// The request of a service whose methods are running.
#[derive(Default)]
pub(super) struct Running(Mutex<Option<NewRequest>>);

impl Running {
    pub(super) fn forget(&self) {
        *locked(&self.0) = None;
    }

    /// Makes the last output the answer of a request, unless that has one. Returns whether the request is an earlier one, and so needs a reply now.
    pub(super) fn answer(&self, rows: &RequestRows<'_, '_>, outbox: &Outbox) -> PyResult<bool> {
        let Some(answer) = last_output(outbox) else { return Ok(false) };
        if let Some(new) =
            locked(&self.0).as_mut().filter(|it| it.key == rows.key && it.caller == rows.caller)
        {
            new.answer.get_or_insert(answer);
            return Ok(false);
        }
        rows.close_if_open(&answer)
    }
}

/// The keys of one message class; see `Keys` of `sequencer.state_machine._keys`.
#[derive(FromPyObject)]
pub(super) struct Keys {
    state: Py<PyAny>,
    table: Py<PyString>,
    field: Py<PyString>,
    keep_ns: u64,
    keys_max: u64,
    earlier_keys_max: u64,
    encode_reply: Py<PyAny>,
    encode_skip: Py<PyAny>,
    clock: Py<ServiceClock>,
}

impl Keys {
    /// Returns whether the key is new. Then [`Self::end`] must follow, unless the service halts. This writes nothing to the state, so an undo cannot touch it.
    pub(super) fn begin(
        &self,
        running: &Running,
        message: &Bound<'_, PyAny>,
        head: &Head<'_>,
        outbox: &mut Outbox,
    ) -> PyResult<bool> {
        let py = message.py();
        let request = message.getattr(&self.field)?;
        let caller: String = request.getattr(intern!(py, "caller"))?.extract()?;
        let key: String = request.getattr(intern!(py, "key"))?.extract()?;
        let digest = digest_of(head, request.getattr(intern!(py, "digest"))?.extract()?);
        let rows = RequestRows { table: &self.table(py)?, caller: &caller, key: &key, now_ns: head.time_ns };
        let mut wait_s = 0;
        let (state, answer) = match rows.find()? {
            _ if key.is_empty() => ("key_missing", None),
            Some((first, _)) if first != digest => ("key_reused", None),
            Some((_, Known::Open { .. })) => ("in_progress", None),
            Some((_, Known::Answered(answer))) => ("answered", Some(answer)),
            None => {
                let count = (!caller.is_empty()).then(|| rows.count(self.keep_ns)).transpose()?;
                let is_exact = self.clock.get().rules() >= Rules::Exact;
                let keys_max = if is_exact { self.keys_max } else { self.earlier_keys_max };
                let Some(full) = count.filter(|it| it.keys >= keys_max) else {
                    let first_output = outbox.len();
                    *locked(&running.0) =
                        Some(NewRequest { caller, key, digest, count, answer: None, first_output });
                    return Ok(true);
                };
                if is_exact {
                    wait_s = full.end_ns.saturating_sub(head.time_ns).div_ceil(1_000_000_000);
                }
                ("too_many_keys", None)
            }
        };
        self.reply(&rows, (state, wait_s), answer.as_ref(), head, outbox).map(|()| false)
    }

    /// Stores the key, with the answer of a handler or else with a refusal: the event of a `Reject`, or a notice.
    pub(super) fn end(
        &self,
        py: Python<'_>,
        running: &Running,
        refusal: Option<Answer>,
        head: &Head<'_>,
        outbox: &mut Outbox,
    ) -> PyResult<()> {
        // If an upcaster has failed, the message has no key.
        let Some(NewRequest { caller, key, digest, count, answer, first_output }) = locked(&running.0).take()
        else {
            return Ok(());
        };
        let rows = RequestRows { table: &self.table(py)?, caller: &caller, key: &key, now_ns: head.time_ns };
        if self.clock.get().rules() >= Rules::Exact {
            insert_origin(outbox, first_output, head.at, || self.origin_of(&rows, &digest));
        }
        if let Some(count) = count {
            rows.add_to(count, self.keep_ns)?;
        }
        let Some(answer) = refusal.or(answer) else {
            rows.open(&digest, self.keep_ns)?;
            return self.reply(&rows, ("in_progress", 0), None, head, outbox);
        };
        rows.close(&digest, &answer, self.keep_ns)?;
        self.reply(&rows, ("answered", 0), Some(&answer), head, outbox)
    }

    /// Stores the key of a message that the log skips, so that its repeats do not halt the service again.
    pub(super) fn skip(
        &self,
        running: &Running,
        message: &Bound<'_, PyAny>,
        head: &Head<'_>,
        outbox: &mut Outbox,
    ) -> PyResult<()> {
        let py = message.py();
        if self.begin(running, message, head, outbox)? {
            let notice = self.encode_skip.bind(py).call1((head.schema.id, head.schema.version))?;
            let notice = notice.cast::<PyBytes>()?.as_bytes().to_vec();
            self.end(py, running, Some((NO_SCHEMA, notice)), head, outbox)?;
        }
        Ok(())
    }

    /// A key is new again only a whole lifetime after its last use, and so in a later period.
    fn origin_of(&self, rows: &RequestRows<'_, '_>, digest: &Digest) -> Digest {
        let numbers =
            [self.keep_ns, rows.now_ns / self.keep_ns, rows.caller.len() as u64].map(u64::to_le_bytes);
        hash(&[numbers.as_flattened(), digest, rows.caller.as_bytes(), rows.key.as_bytes()])
    }

    fn table<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, TableCore>> {
        Ok(self.state.bind(py).get_item(&self.table)?.cast_into()?)
    }

    fn reply(
        &self,
        rows: &RequestRows<'_, '_>,
        (state, wait_s): (&str, u64),
        answer: Option<&Answer>,
        head: &Head<'_>,
        outbox: &mut Outbox,
    ) -> PyResult<()> {
        let py = rows.table.py();
        let answer = answer.map(|(schema, payload)| (schema.id, schema.version, PyBytes::new(py, payload)));
        let reply =
            self.encode_reply.bind(py).call1((rows.caller, rows.key, state, answer, false, wait_s))?;
        outbox.push(NO_SCHEMA, head.at, reply.extract()?);
        Ok(())
    }
}

pub(super) fn last_output(outbox: &Outbox) -> Option<Answer> {
    let last = outbox.record(outbox.len().checked_sub(1)?)?;
    Some((Schema { id: last.schema_id, version: last.schema_version }, last.payload.to_vec()))
}

/// Puts an origin in front of the outputs from `first` on, unless none of them has a schema. `Origin` of `sequencer.state_machine.notices` reads it.
fn insert_origin(outbox: &mut Outbox, first: usize, cause: u64, id: impl FnOnce() -> Digest) {
    if !(first..outbox.len()).filter_map(|index| outbox.record(index)).any(|it| it.schema_id != 0) {
        return;
    }
    let count = ((outbox.len() - first) as u32).to_be_bytes();
    let parts: [&[u8]; 4] = [b"\x83\xa4type\xa6origin\xa2id\xc4\x10", &id(), b"\xa7outputs\xce", &count];
    outbox.insert(first, NO_SCHEMA, cause, &parts);
}

/// Hashes the schema id with the digest that the request names, or else with the whole message.
fn digest_of(head: &Head<'_>, named: &str) -> Digest {
    hash(&[&head.schema.id.to_le_bytes(), if named.is_empty() { head.payload } else { named.as_bytes() }])
}

fn hash(parts: &[&[u8]]) -> Digest {
    let mut digest = Digest::default();
    let mut state = blake2b_simd::Params::new().hash_length(digest.len()).to_state();
    for part in parts {
        state.update(part);
    }
    digest.copy_from_slice(state.finalize().as_bytes());
    digest
}
