//! Sockets of a node: its connections and listeners. Connections of vanished hosts are closed, so that they do not occupy places forever.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::net::TcpListener;
use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use sequencer_sockets::{
    Certificates, Connection, Listener, LocalListener, Network, Socket, Sockets, is_local_enabled,
};
use sequencer_storage::local_readers::{SOCKET_FILE, SharedLog};
use sequencer_wire::bytes::u64_at;

use crate::node::config::NodeConfig;
use crate::node::hot_loop::{LISTENER, nonce};

/// Time after which the connection of a vanished host is closed. TCP probes idle connections, and gives up on unacknowledged bytes. The limit is much longer
/// than a program may be busy with other work.
const GONE_AFTER: Duration = Duration::from_secs(60);
/// Idle time before the first TCP keep-alive probe, and interval between probes.
const KEEP_ALIVE: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(5));
/// Largest number of new connections per second from one host, with TLS: handshakes run in the hot loop, and need no credentials to begin.
const ARRIVALS_PER_S: u32 = 500;

/// See the module's description.
pub(crate) struct NodeSockets {
    sockets: Sockets,
    listener: TcpListener,
    local: Option<LocalListener>,
    arrivals: Arrivals,
}

impl NodeSockets {
    /// The owner of the poll has registered both listeners.
    pub(crate) fn new(sockets: Sockets, listener: TcpListener, local: Option<LocalListener>) -> Self {
        Self { sockets, listener, local, arrivals: Arrivals::default() }
    }
}

impl Network for NodeSockets {
    type Stream = Connection;

    fn connect(&mut self, to: SocketAddr) -> io::Result<Connection> {
        self.sockets.connect(to)
    }

    fn connect_plain(&mut self, to: SocketAddr) -> io::Result<Connection> {
        self.sockets.connect_plain(to)
    }

    fn secure(&mut self, certificates: Arc<Certificates>) {
        self.sockets.secure(certificates);
    }

    fn watch(&mut self, stream: &mut Connection, token: usize) -> io::Result<()> {
        if let Socket::Tcp(stream) = stream.socket() {
            sequencer_platform::close_when_gone(stream, KEEP_ALIVE.0, KEEP_ALIVE.1, GONE_AFTER)?;
        }
        self.sockets.watch(stream, token)
    }

    fn unwatch(&mut self, stream: &mut Connection) {
        self.sockets.unwatch(stream);
    }
}

impl Listener for NodeSockets {
    fn accept(&mut self) -> io::Result<Connection> {
        let certificates = self.sockets.certificates.as_ref();
        let socket = match (self.listener.accept(), &self.local) {
            (Err(error), Some(local)) if error.kind() == io::ErrorKind::WouldBlock => local.accept()?,
            (Ok((_, from)), _)
                if certificates.is_some() && !self.arrivals.admits(from.ip(), Instant::now()) =>
            {
                return Err(io::ErrorKind::Interrupted.into());
            }
            (accepted, _) => Socket::Tcp(accepted?.0),
        };
        Ok(Connection::accepted(socket, certificates))
    }
}

/// New connections of each host in the current second.
#[derive(Default)]
struct Arrivals {
    since: Option<Instant>,
    counts: HashMap<IpAddr, u32>,
}

impl Arrivals {
    fn admits(&mut self, host: IpAddr, now: Instant) -> bool {
        if self.since.is_none_or(|since| now - since >= Duration::from_secs(1)) {
            *self = Self { since: Some(now), counts: HashMap::new() };
        }
        let count = self.counts.entry(host).or_default();
        *count += 1;
        *count <= ARRIVALS_PER_S
    }
}

/// Offers the log to readers on this host. `None` if that is turned off or impossible; they then get frames over their connections.
pub(crate) fn share_log(config: &NodeConfig, registry: &Registry) -> Option<SharedLog> {
    if !is_local_enabled() {
        return None;
    }
    // Only on request, because many tools refuse to copy a directory with a socket.
    let has_file = std::env::var_os("SEQUENCER_READERS_SOCKET").is_some_and(|value| value == "1");
    let socket = has_file.then(|| config.directory.join(SOCKET_FILE));
    let shared = SharedLog::create(&config.log_directory(), u64_at(&nonce(), 0), socket.as_deref()).ok()?;
    for listener in shared.listeners() {
        registry.register(&mut SourceFd(&listener.as_raw_fd()), Token(LISTENER), Interest::READABLE).ok()?;
    }
    Some(shared)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_limits_only_its_own_host_and_only_for_a_second() {
        let (mut arrivals, now) = (Arrivals::default(), Instant::now());
        let (loud, quiet) = (IpAddr::from([127, 0, 0, 2]), IpAddr::from([127, 0, 0, 3]));
        assert_eq!((0..2000).filter(|_| arrivals.admits(loud, now)).count(), ARRIVALS_PER_S as usize);
        assert!(arrivals.admits(quiet, now));
        assert!(arrivals.admits(loud, now + Duration::from_secs(1)));
    }
}
