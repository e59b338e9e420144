//! Waits for events without the interpreter's lock, by sleeping, yielding or spinning.

use std::time::{Duration, Instant};

use pyo3::prelude::*;
use pyo3::types::PyList;
use sequencer_client::ClientError;

use super::{AnyClient, Client, State};
use crate::client_event::Heard;
use crate::error::Error;

/// Time without an event after which a yielding poll sleeps, as a node does: with fewer cores than loops, the others need the core more.
const YIELDING: Duration = Duration::from_micros(100);

impl Client {
    pub(crate) fn poll_for<'py>(
        &self,
        py: Python<'py>,
        timeout: Option<Duration>,
        idle: &str,
    ) -> PyResult<Bound<'py, PyList>> {
        let rest: Option<(fn(), Duration)> = match idle {
            "wait" => None,
            "yield" => Some((std::thread::yield_now, YIELDING)),
            "spin" => Some((std::hint::spin_loop, Duration::MAX)),
            _ => return Err(Error::Choice { field: "idle", expected: "wait, yield or spin" }.into()),
        };
        let mut state = self.state()?;
        let State { client, heard, .. } = &mut *state;
        py.detach(|| match rest {
            None => client.poll(timeout, &mut |event| heard.note(&event)),
            Some(rest) => look_again(client, heard, timeout, rest),
        })
        .map_err(Error::from)?;
        heard.tell(py)
    }
}

/// Polls repeatedly until there is an event or the timeout has passed. After the time `awake`, the poll sleeps.
fn look_again(
    client: &mut AnyClient,
    heard: &mut Heard,
    timeout: Option<Duration>,
    (rest, awake): (fn(), Duration),
) -> Result<(), ClientError> {
    let start = Instant::now();
    loop {
        let spent = start.elapsed();
        let wait =
            if spent < awake { Some(Duration::ZERO) } else { timeout.map(|it| it.saturating_sub(spent)) };
        client.poll(wait, &mut |event| heard.note(&event))?;
        if !heard.is_empty() || timeout.is_some_and(|timeout| start.elapsed() >= timeout) {
            return Ok(());
        }
        rest();
    }
}
