//! Converts and checks the settings of a client.

use std::path::PathBuf;

use pyo3::prelude::*;
use sequencer_client::{ClientError, Role, Settings};
use sequencer_wire::ClusterId;

use crate::error::Error;

/// Converts the arguments with which a client is created.
pub(crate) fn settings(
    cluster: &str,
    addresses: Vec<String>,
    identity: &str,
    secret: Option<Vec<u8>>,
    role: &str,
) -> Result<Settings, Error> {
    let role = match role {
        "client" => Role::Client,
        "operator" => Role::Operator,
        _ => return Err(Error::Choice { field: "role", expected: "client or operator" }),
    };
    Ok(Settings {
        identity: identity.to_owned(),
        secret,
        role,
        ..Settings::new(cluster_id(cluster)?, addresses)
    })
}

/// Check a directory of certificates, and return identity and domain.
#[pyfunction]
#[pyo3(signature = (directory, *, is_renewal = false))]
pub(crate) fn certified_name(directory: PathBuf, is_renewal: bool) -> Result<(String, String), Error> {
    use sequencer_client::Certificates;
    let load = if is_renewal { Certificates::load_renewed } else { Certificates::load };
    let found = load(&directory).map_err(ClientError::from)?;
    Ok((found.identity.clone(), found.domain.clone()))
}

/// Parses a UUID of 32 hexadecimal digits.
fn cluster_id(text: &str) -> Result<ClusterId, Error> {
    let wrong = || Error::Choice { field: "cluster", expected: "a UUID" };
    let digits: Vec<u8> = text.bytes().filter(|byte| *byte != b'-').collect();
    if digits.len() != 32 || !digits.iter().all(u8::is_ascii_hexdigit) {
        return Err(wrong());
    }
    let digits = std::str::from_utf8(&digits).map_err(|_| wrong())?;
    u128::from_str_radix(digits, 16).map(|id| ClusterId(id.to_be_bytes())).map_err(|_| wrong())
}
