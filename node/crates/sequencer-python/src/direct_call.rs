//! Calls of the blocking client that run in the caller's thread, while the event loop has lent the client.
//!
//! Invariant: a direct call does nothing that needs a decision. It returns at most one answer, and stays *open* until the caller has accepted that. All
//! other events wait, and the event loop gets them with the open call. So an interruption of the caller loses nothing, wherever it happens.

use std::time::{Duration, Instant};

use pyo3::prelude::*;
use sequencer_client::{ClientError, Event};

use crate::client::AnyClient;
use crate::client_event::Heard;

/// Longest wait in the caller's thread. Python handles signals only afterwards.
const WAIT: Duration = Duration::from_millis(20);

/// Number of a direct call that has not ended, and the caller's object for it.
pub(crate) type OpenCall = (u64, Py<PyAny>);

/// Polls until the only call of the session has an answer, which `heard` then contains. Returns false if the event loop has to continue.
pub(crate) fn wait_for_answer(
    client: &mut AnyClient,
    heard: &mut Heard,
    is_lent: impl Fn() -> bool,
) -> Result<bool, ClientError> {
    let (began, mut is_answered, mut is_usual) = (Instant::now(), false, true);
    while let Some(left) = WAIT.checked_sub(began.elapsed()) {
        client.poll(Some(left), &mut |event| {
            is_answered |= matches!(event, Event::CallAnswered { .. });
            is_usual &= match event {
                Event::Admitted { .. } => true,
                // A notice needs a decision.
                Event::CallAnswered { content, .. } => content.schema_id != 0,
                _ => false,
            };
            heard.note(&event);
        })?;
        if is_answered || !is_usual || !is_lent() {
            break;
        }
    }
    Ok(is_answered && is_usual)
}
