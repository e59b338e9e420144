//! Settings of a client, its session, its outputs and its subscription.

use std::path::PathBuf;
use std::time::Duration;

use sequencer_protocol::{ADDRESS_BYTES_MAX, IDENTITY_BYTES_MAX, Role, SECRET_BYTES_MIN};
use sequencer_wire::{ClusterId, ClusterVersion, NAME_BYTES_MAX};

use crate::error::ClientError;

/// Largest window of a session, in bytes. The memory is allocated when the session is opened.
pub const SESSION_WINDOW_BYTES_MAX: usize = 1 << 30;
/// Largest number of records in a window.
const WINDOW_MESSAGES_MAX: usize = 1 << 24;

/// Addresses of the cluster, and credentials of the client.
#[derive(Clone)]
pub struct Settings {
    /// Id of the cluster. The client does not talk to nodes of other clusters.
    pub cluster: ClusterId,
    /// `host:port` of one or more members. The system resolves host names on another thread, each time a connection is made. While no name server answers,
    /// the client uses the last known address. Write `via:host:port` for a load balancer in front of members that the client cannot reach.
    pub addresses: Vec<String>,
    /// Whether to use TCP even for a node on this host, instead of its Unix socket and its files.
    pub tcp_only: bool,
    /// Directory with `ca.crt`, `tls.crt` and `tls.key`, which each new connection reads again. With it, the client uses only TLS, and the certificate
    /// replaces `identity` and `secret`.
    pub tls: Option<PathBuf>,
    /// Unix socket of a tunnel that carries all connections, such as that of `kubectl sequencer`. The far end of the tunnel resolves host names.
    pub tunnel: Option<PathBuf>,
    /// Name of the credentials.
    pub identity: String,
    /// Secret of the credentials; `None` only for nodes that require none.
    pub secret: Option<Vec<u8>>,
    /// Role of the connections: [`Role::Client`], or [`Role::Operator`] to send commands.
    pub role: Role,
    /// Timeout of replies, without any message from the node; then the client tries another node. It doubles with each consecutive timeout, up to eightfold.
    pub answer_timeout: Duration,
    /// Newest cluster version whose rules the program knows. A replica whose state machine was built for an earlier release lowers it.
    pub supported: ClusterVersion,
}

impl Settings {
    /// Settings with the certificates in `SEQUENCER_TLS_DIR`, or without credentials, with the tunnel in `SEQUENCER_TUNNEL`, and with a timeout of 2 s.
    pub fn new(cluster: ClusterId, addresses: Vec<String>) -> Self {
        let path_in = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
        Self {
            cluster,
            addresses,
            tcp_only: false,
            tls: path_in("SEQUENCER_TLS_DIR"),
            tunnel: path_in("SEQUENCER_TUNNEL"),
            identity: String::new(),
            secret: None,
            role: Role::Client,
            answer_timeout: Duration::from_secs(2),
            supported: ClusterVersion::NEWEST,
        }
    }

    /// Checks every bound.
    ///
    /// # Errors
    /// [`ClientError::Setting`] names the first field that is out of bounds.
    pub fn validate(&self) -> Result<(), ClientError> {
        let count = self.addresses.len() as u64;
        check("addresses", count, 1, 1024)?;
        for address in &self.addresses {
            check("the length of an address", address.len() as u64, 1, ADDRESS_BYTES_MAX as u64)?;
        }
        check("the length of the identity", self.identity.len() as u64, 0, IDENTITY_BYTES_MAX as u64)?;
        if let Some(secret) = &self.secret {
            check("the length of the secret", secret.len() as u64, SECRET_BYTES_MIN as u64, u64::MAX)?;
        }
        check("answer_timeout (ms)", millis(self.answer_timeout), 1, 3_600_000)
    }
}

impl std::fmt::Debug for Settings {
    /// Omits the secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { cluster, addresses, identity, role, .. } = self;
        write!(f, "Settings(cluster {cluster}, {addresses:?}, {identity:?} as {role:?})")
    }
}

/// Name, timeout and window of a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionSettings {
    /// Name of the session; 1 to 64 bytes. A process that opens the same name later fences this one off.
    pub name: String,
    /// Role group; 0 for none. See [`crate::Client::set_role`].
    pub group: u32,
    /// Timeout of the session, in log time: after this time without a message or heartbeat the cluster marks it as idle. The nodes bound the value (by
    /// default to at least 100 ms).
    pub timeout: Duration,
    /// Largest number of unacknowledged records.
    pub window_messages: usize,
    /// Largest size of the unacknowledged records, in bytes. A record counts as its payload plus 16 bytes, rounded up to a multiple of 8.
    pub window_bytes: usize,
    /// Id that the session had in an earlier process; 0 for none. The cluster refuses the opening if that session is gone.
    pub resume: u32,
    /// Epoch in which that process had the session, if this client only closes it on behalf of that process, which has ended; otherwise 0. The epoch proves
    /// that no other process has opened the session since.
    pub ended_epoch: u32,
}

impl SessionSettings {
    /// A session with a timeout of 10 s and a window of 1024 records and 2 MiB.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            group: 0,
            timeout: Duration::from_secs(10),
            window_messages: 1024,
            window_bytes: 2 << 20,
            resume: 0,
            ended_epoch: 0,
        }
    }

    /// Checks every bound.
    ///
    /// # Errors
    /// [`ClientError::Setting`] names the first field that is out of bounds.
    pub fn validate(&self) -> Result<(), ClientError> {
        check("the length of the session's name", self.name.len() as u64, 1, NAME_BYTES_MAX as u64)?;
        check("timeout (ms)", millis(self.timeout), 3, 86_400_000)?;
        check("window_messages", self.window_messages as u64, 1, WINDOW_MESSAGES_MAX as u64)?;
        check("window_bytes", self.window_bytes as u64, 64, SESSION_WINDOW_BYTES_MAX as u64)
    }
}

/// The replica that sends outputs, and the size of its send buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutputSettings {
    /// Id of the service, above 0.
    pub service: u32,
    /// Number of the replica. If several replicas must send equal outputs, each needs a number of its own.
    pub replica: u32,
    /// Largest size of outputs that wait for the socket, in bytes. An output counts as its payload plus 16 bytes, rounded up to a multiple of 8. An output
    /// that exceeds the limit is sent alone.
    pub window_bytes: usize,
}

impl OutputSettings {
    /// A replica with a window of 1 MiB.
    pub fn new(service: u32, replica: u32) -> Self {
        Self { service, replica, window_bytes: 1 << 20 }
    }

    /// Checks every bound.
    ///
    /// # Errors
    /// [`ClientError::Setting`] names the first field that is out of bounds.
    pub fn validate(&self) -> Result<(), ClientError> {
        check("the service", u64::from(self.service), 1, u64::from(u32::MAX))?;
        check("window_bytes", self.window_bytes as u64, 64, SESSION_WINDOW_BYTES_MAX as u64)
    }
}

/// Which node serves a subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SubscribeAt {
    /// Any member that the settings name, over a separate connection. This puts the least load on the leader.
    Any,
    /// The leader, over the connection of the session.
    Leader,
    /// Only the node at this address, over a separate connection.
    Address(String),
    /// The member on this host, over a separate connection; any other member while that one does not serve or does not exist. After a connection that worked,
    /// the client tries this host first again.
    Near(String),
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn check(field: &'static str, found: u64, least: u64, most: u64) -> Result<(), ClientError> {
    if (least..=most).contains(&found) {
        Ok(())
    } else {
        Err(ClientError::Setting { field, found, least, most })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_out_of_bounds_is_named() {
        let settings = Settings::new(ClusterId([1; 16]), vec!["localhost:7400".to_owned()]);
        assert!(settings.validate().is_ok());
        let field = |settings: Settings| match settings.validate() {
            Err(ClientError::Setting { field, .. }) => field,
            other => panic!("{other:?}"),
        };
        assert_eq!(field(Settings { addresses: Vec::new(), ..settings.clone() }), "addresses");
        let short = Settings { secret: Some(vec![7; 31]), ..settings.clone() };
        assert_eq!(field(short), "the length of the secret");
        assert_eq!(field(Settings { answer_timeout: Duration::ZERO, ..settings }), "answer_timeout (ms)");
        let session = SessionSettings::new("");
        assert!(matches!(session.validate(), Err(ClientError::Setting { found: 0, .. })));
    }

    #[test]
    fn the_secret_is_not_shown() {
        let secret = Some(b"a secret of at least 32 bytes....".to_vec());
        let settings = Settings { secret, ..Settings::new(ClusterId([1; 16]), Vec::new()) };
        assert!(!format!("{settings:?}").contains("secret"));
    }
}
