//! Passes the messages and calls of a session from Python objects to the client.

use std::time::Duration;

use pyo3::buffer::PyBuffer;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use sequencer_client::{ClientError, Expected, Record};
use sequencer_wire::Position;

use super::AnyClient;
use crate::error::Error;

/// Services, schema id and version of the message, whether it is a query, whether the answer may be early, and the accepted schemas.
pub(super) type Route = (Services, u16, u16, bool, bool, Vec<u16>);

/// The called service, alone or with the other services of a chain.
#[derive(FromPyObject)]
pub(super) enum Services {
    One(u32),
    Chain(u32, Vec<u32>),
}

pub(super) fn start_call(
    client: &mut AnyClient,
    (services, schema_id, schema_version, is_query, is_early, schemas): Route,
    payload: &[u8],
    timeout_s: Option<f64>,
    takes_first: bool,
) -> Result<u64, ClientError> {
    // As in asyncio, a negative timeout is over, and an infinite one never is.
    let timeout = timeout_s.and_then(|seconds| Duration::try_from_secs_f64(seconds.max(0.0)).ok());
    let record = Record { schema_id, schema_version, cause: Position::START, payload };
    let (service, through) = match services {
        Services::One(service) => (service, Vec::new()),
        Services::Chain(service, through) => (service, through),
    };
    client.call(&record, is_query, Expected { service, through, schemas, takes_first, is_early, timeout })
}

/// Publishes the items from `start` on, until one does not fit. Returns the number of the first message, and how many were accepted. An error is returned
/// only if the first item causes it.
pub(super) fn take(
    start: usize,
    end: usize,
    mut publish: impl FnMut(usize) -> PyResult<u64>,
) -> PyResult<(u64, usize)> {
    let mut first = 0;
    for index in start..end {
        match publish(index) {
            Ok(number) if index == start => first = number,
            Ok(_) => {}
            Err(error) if index == start => return Err(error),
            Err(_) => return Ok((first, index - start)),
        }
    }
    Ok((first, end.saturating_sub(start)))
}

/// Calls `act` with the bytes of a Python object.
pub(super) fn with_bytes<R>(
    object: &Bound<'_, PyAny>,
    act: impl FnOnce(&[u8]) -> Result<R, ClientError>,
) -> PyResult<R> {
    if let Ok(bytes) = object.cast::<PyBytes>() {
        return act(bytes.as_bytes()).map_err(|error| Error::from(error).into());
    }
    // Copy the content of other objects, because it may change during the call.
    let bytes = PyBuffer::<u8>::get(object)?.to_vec(object.py())?;
    act(&bytes).map_err(|error| Error::from(error).into())
}
