//! Passes the outputs of a replica to the client: encoded records of a native kernel, or tuples of Python.

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyTuple};
use sequencer_client::{Record, split_record};
use sequencer_wire::{LogEnd, Position};

use super::{AnyClient, Client};
use crate::error::Error;

impl Client {
    /// Queues consecutive outputs, and the end of their epoch; returns how many the client has taken.
    pub(crate) fn send_batch(
        &self,
        epoch: u32,
        first_k: u64,
        records: &Bound<'_, PyAny>,
        end_at: Option<u64>,
        basis: Option<LogEnd>,
    ) -> PyResult<usize> {
        let mut state = self.state()?;
        let basis = basis.or(state.skips_basis);
        let (taken, is_all) = match records.cast::<PyBytes>() {
            Ok(records) => send_records(&mut state.client, epoch, first_k, records.as_bytes(), basis)?,
            Err(_) => send_tuples(&mut state.client, epoch, first_k, records.cast::<PyList>()?, basis)?,
        };
        let Some(at) = end_at.filter(|_| is_all) else { return Ok(taken) };
        let k = first_k + taken as u64;
        let is_taken = state.client.end_outputs(epoch, k, Position(at)).map_err(Error::from)?;
        Ok(taken + usize::from(is_taken))
    }
}

/// Sends outputs that a native kernel has encoded. Returns the number of accepted outputs, and whether all were accepted.
fn send_records(
    client: &mut AnyClient,
    epoch: u32,
    first_k: u64,
    records: &[u8],
    basis: Option<LogEnd>,
) -> Result<(usize, bool), Error> {
    let (mut rest, mut taken) = (records, 0);
    while !rest.is_empty() {
        let (record, after) =
            split_record(rest).ok_or(Error::Choice { field: "records", expected: "whole records" })?;
        if !client.send_output_ahead(epoch, first_k + taken as u64, &record, basis)? {
            return Ok((taken, false));
        }
        (rest, taken) = (after, taken + 1);
    }
    Ok((taken, true))
}

/// Sends outputs from Python records; see `send_records`.
fn send_tuples(
    client: &mut AnyClient,
    epoch: u32,
    first_k: u64,
    records: &Bound<'_, PyList>,
    basis: Option<LogEnd>,
) -> PyResult<(usize, bool)> {
    for (index, record) in records.iter().enumerate() {
        if !send_output(client, epoch, first_k + index as u64, record.cast::<PyTuple>()?, basis)? {
            return Ok((index, false));
        }
    }
    Ok((records.len(), true))
}

/// Sends one output: schema id, schema version, cause, payload.
fn send_output(
    client: &mut AnyClient,
    epoch: u32,
    k: u64,
    record: &Bound<'_, PyTuple>,
    basis: Option<LogEnd>,
) -> PyResult<bool> {
    let payload = record.get_item(3)?;
    let record = Record {
        schema_id: record.get_item(0)?.extract()?,
        schema_version: record.get_item(1)?.extract()?,
        cause: Position(record.get_item(2)?.extract()?),
        payload: payload.cast::<PyBytes>()?.as_bytes(),
    };
    Ok(client.send_output_ahead(epoch, k, &record, basis).map_err(Error::from)?)
}
