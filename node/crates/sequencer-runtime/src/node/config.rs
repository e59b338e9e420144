//! Configuration of a node, as passed by the process that starts it: JSON with the fields of the TOML file that users write. `docs/reference/node-config.md`
//! describes the fields. The caller fills in the defaults, so few fields are optional.

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};

use sequencer_core::Config;
use sequencer_protocol::{ADDRESS_BYTES_MAX, Credential, IDENTITY_BYTES_MAX, Keys, Role, SECRET_BYTES_MIN};
use sequencer_storage::{Durability, Options};
use sequencer_wire::{ClusterId, ClusterVersion, NodeId};
use serde::Deserialize;

use crate::node::error::NodeError;
use crate::settings::Settings;

/// Smallest block of the log buffer, in bytes. The block size is also about that of the largest frame.
const BLOCK_BYTES_MIN: u64 = 64 << 10;
/// Longest delay with which a leader under load reports a commit to its followers, together with the next messages: about two round trips.
const COMMIT_DELAY_NS: u64 = 100_000;

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NodeConfig {
    pub(crate) cluster: Uuid,
    pub(crate) node: u32,
    pub(crate) data: Uuid,
    pub(crate) directory: PathBuf,
    pub(crate) listen: String,
    pub(crate) advertise: String,
    pub(crate) durability: DurabilityName,
    pub(crate) idle: Idle,
    pub(crate) insecure: bool,
    pub(crate) founders: Vec<Founder>,
    /// See [`Config::first_version`]. It is no field of the file.
    #[serde(default)]
    pub(crate) first_version: u8,
    pub(crate) peers: Vec<PeerAddress>,
    pub(crate) credentials: Vec<CredentialFile>,
    pub(crate) limits: Limits,
    pub(crate) timing: Timing,
    #[serde(default)]
    pub(crate) access: Option<crate::node::access::Rules>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Founder {
    pub(crate) id: u32,
    pub(crate) data: Uuid,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PeerAddress {
    pub(crate) id: u32,
    pub(crate) address: String,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CredentialFile {
    pub(crate) name: String,
    pub(crate) secret_file: PathBuf,
    pub(crate) class: u16,
    pub(crate) role: RoleName,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Limits {
    pub(crate) sessions: usize,
    pub(crate) connections: usize,
    pub(crate) segment_bytes: u64,
    pub(crate) reserve_bytes: u64,
    pub(crate) snapshot_every_bytes: u64,
    pub(crate) retain_bytes: u64,
    pub(crate) buffer_bytes: u64,
    pub(crate) uncommitted_bytes: u64,
    pub(crate) inflight_bytes: u64,
    pub(crate) payload_bytes: u64,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Timing {
    pub(crate) election_timeout_ms: u64,
    pub(crate) heartbeat_ms: u64,
    #[serde(default)]
    pub(crate) run_ahead_us: u64,
}

/// How the hot loop waits for work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Idle {
    /// Sleeps until something happens.
    Wait,
    /// Polls continuously, yields the core to other threads in between, and sleeps after a tenth of a millisecond without work.
    Yield,
    /// Polls continuously. The loop needs a core of its own.
    Spin,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DurabilityName {
    Fsync,
    Memory,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RoleName {
    Peer,
    Client,
    Operator,
}

/// A UUID of 16 bytes, in the usual notation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Uuid(pub(crate) [u8; 16]);

impl<'de> Deserialize<'de> for Uuid {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let wrong = || serde::de::Error::custom(format!("{text:?} is not a UUID of 32 hexadecimal digits"));
        parse_uuid(&text).map(Self).ok_or_else(wrong)
    }
}

/// Parses a UUID; hyphens may be anywhere.
pub fn parse_uuid(text: &str) -> Option<[u8; 16]> {
    let digits: Option<Vec<u8>> =
        text.chars().filter(|c| *c != '-').map(|c| c.to_digit(16).map(|digit| digit as u8)).collect();
    let digits = digits.filter(|digits| digits.len() == 32)?;
    let mut bytes = [0; 16];
    for (byte, pair) in bytes.iter_mut().zip(digits.as_chunks::<2>().0) {
        *byte = pair[0] << 4 | pair[1];
    }
    Some(bytes)
}

/// Formats a UUID in the usual notation.
pub(crate) fn show_uuid(bytes: [u8; 16]) -> String {
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
}

impl NodeConfig {
    /// # Errors
    /// [`NodeError::Config`] names the field.
    pub(crate) fn parse(json: &[u8]) -> Result<Self, NodeError> {
        let config: Self = serde_json::from_slice(json)
            .map_err(|error| NodeError::config("configuration", error.to_string()))?;
        config.check()?;
        Ok(config)
    }

    fn check(&self) -> Result<(), NodeError> {
        let bounded = |path: &'static str, text: &str, most: usize| {
            if text.len() <= most {
                Ok(())
            } else {
                Err(NodeError::config(
                    path,
                    format!("The value has {} bytes; the maximum is {most}.", text.len()),
                ))
            }
        };
        bounded("advertise", self.advertise(), ADDRESS_BYTES_MAX)?;
        for peer in &self.peers {
            bounded("peers.address", &peer.address, ADDRESS_BYTES_MAX)?;
        }
        for credential in &self.credentials {
            bounded("credentials.name", &credential.name, IDENTITY_BYTES_MAX)?;
        }
        if let Some(own) = self.founders.iter().find(|founder| founder.id == self.node)
            && own.data != self.data
        {
            return Err(NodeError::config(
                "data",
                "The value differs from this node's entry in `founders`. Correct one of them.",
            ));
        }
        if self.limits.connections == 0 {
            return Err(NodeError::config("limits.connections", "The value must be at least 1."));
        }
        Ok(())
    }

    /// Address that other members and clients use for this node.
    pub(crate) fn advertise(&self) -> &str {
        if self.advertise.is_empty() { &self.listen } else { &self.advertise }
    }

    pub(crate) fn cluster_id(&self) -> ClusterId {
        ClusterId(self.cluster.0)
    }

    /// Directory of the log. Its parent holds the node's other files.
    pub(crate) fn log_directory(&self) -> PathBuf {
        self.directory.join("log")
    }

    pub(crate) fn storage(&self) -> Result<Options, NodeError> {
        Ok(Options {
            cluster: self.cluster_id(),
            node: NodeId(self.node),
            segment_bytes: self.limits.segment_bytes,
            durability: match self.durability {
                DurabilityName::Fsync => Durability::Fsync,
                DurabilityName::Memory => Durability::Memory,
            },
            reserve_bytes: self.limits.reserve_bytes,
            boot_id: read_boot_id()?,
        })
    }

    pub(crate) fn settings(&self, seed: u64) -> Result<Settings, NodeError> {
        let founders = self.founders.iter().map(|founder| NodeId(founder.id)).collect();
        let mut core = Config::new(self.cluster_id(), NodeId(self.node), founders, seed);
        core.identities = self.founders.iter().map(|founder| (NodeId(founder.id), founder.data.0)).collect();
        core.first_version = ClusterVersion::announced(self.first_version);
        core.election_timeout_ns = self.timing.election_timeout_ms.saturating_mul(1_000_000);
        core.heartbeat_ns = self.timing.heartbeat_ms.saturating_mul(1_000_000);
        // A sleeping loop wakes after a millisecond at the earliest, so it reports commits without delay.
        core.commit_delay_ns = match self.idle {
            Idle::Wait => 0,
            Idle::Yield | Idle::Spin => COMMIT_DELAY_NS.min(core.heartbeat_ns),
        };
        let frame_bytes = sequencer_wire::frame_bytes(self.limits.payload_bytes.min(1 << 30) as usize) as u64;
        let block_bytes = frame_bytes.max(BLOCK_BYTES_MIN);
        core.block_bytes = block_bytes as usize;
        core.blocks = (self.limits.buffer_bytes / block_bytes) as usize;
        core.uncommitted_bytes_max = self.limits.uncommitted_bytes;
        core.inflight_bytes_max = self.limits.inflight_bytes;
        core.sessions_max = self.limits.sessions;
        Ok(Settings {
            core,
            storage: self.storage()?,
            snapshot_every_bytes: self.limits.snapshot_every_bytes,
        })
    }

    /// Reads the secrets from their files.
    pub(crate) fn keys(&self) -> Result<Keys, NodeError> {
        let read = |file: &CredentialFile| {
            let secret = read_secret(&file.secret_file)?;
            let role = match file.role {
                RoleName::Peer => Role::Peer,
                RoleName::Client => Role::Client,
                RoleName::Operator => Role::Operator,
            };
            Ok(Credential { identity: file.name.clone(), secret, role, class: file.class })
        };
        let credentials = self.credentials.iter().map(read).collect::<Result<Vec<_>, NodeError>>()?;
        let is_peer = |credential: &Credential| credential.role == Role::Peer;
        if !self.insecure && self.access.is_none() && !credentials.iter().any(is_peer) {
            let text = "No credentials have the role `peer`, which members need to authenticate each other. Add them, or set `insecure = true` if nobody else can connect.";
            return Err(NodeError::config("credentials", text));
        }
        Ok(Keys { credentials, insecure: self.insecure })
    }
}

fn read_secret(path: &Path) -> Result<Vec<u8>, NodeError> {
    let shown = path.display();
    let secret = std::fs::read(path).map_err(|error| {
        NodeError::config("credentials.secret_file", format!("{shown} cannot be read: {error}."))
    })?;
    // Editors add a line break at the end of the file; it does not belong to the secret.
    let secret = secret.trim_ascii().to_vec();
    if secret.len() < SECRET_BYTES_MIN {
        let text = format!(
            "{shown} contains {} bytes. A secret needs at least {SECRET_BYTES_MIN} random bytes.",
            secret.len()
        );
        return Err(NodeError::config("credentials.secret_file", text));
    }
    Ok(secret)
}

/// First address of a host name. The lookup may block.
pub(crate) fn resolve(address: &str) -> Option<SocketAddr> {
    address.to_socket_addrs().ok()?.next()
}

/// Returns an id that changes when the host restarts.
fn read_boot_id() -> Result<[u8; 16], NodeError> {
    use sequencer_platform::BOOT_ID;
    let text = sequencer_platform::read_boot_id()
        .map_err(|source| NodeError::Io { what: BOOT_ID.to_owned(), source })?;
    parse_uuid(text.trim())
        .ok_or_else(|| NodeError::config("boot_id", format!("{BOOT_ID} contains no UUID: {text:?}.")))
}
