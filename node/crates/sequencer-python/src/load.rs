//! `run_load`: load generator of `sequencer bench`.

use std::path::PathBuf;

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use sequencer_client::Settings;
use sequencer_load::Load;
use sequencer_runtime::node::parse_uuid;
use sequencer_wire::ClusterId;

use crate::error::Error;

/// Run a load test against the cluster; settings and report are JSON. Blocks for its whole duration, without the Python interpreter's lock.
#[pyfunction]
#[pyo3(signature = (cluster, addresses, load, *, identity = "", secret = None, tls = None))]
pub(crate) fn run_load<'py>(
    py: Python<'py>,
    cluster: &str,
    addresses: Vec<String>,
    load: &[u8],
    identity: &str,
    secret: Option<Vec<u8>>,
    tls: Option<PathBuf>,
) -> Result<Bound<'py, PyBytes>, Error> {
    let cluster = parse_uuid(cluster).map(ClusterId).ok_or_else(|| Error::Load {
        message: format!("{cluster:?} is not a UUID of 32 hexadecimal digits"),
    })?;
    let load: Load =
        serde_json::from_slice(load).map_err(|error| Error::Load { message: error.to_string() })?;
    let mut settings =
        Settings { identity: identity.to_owned(), secret, ..Settings::new(cluster, addresses) };
    settings.tls = tls.or(settings.tls).filter(|path| !path.as_os_str().is_empty());
    let report = py
        .detach(|| sequencer_load::run(settings, &load))
        .map_err(|error| Error::Load { message: error.to_string() })?;
    let json = serde_json::to_vec(&report).expect("a report can always be encoded as JSON");
    Ok(PyBytes::new(py, &json))
}
