//! Sockets of a node: its connections and listeners. Connections of vanished hosts are closed, so that they do not occupy places forever.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::time::Duration;

use mio::net::{TcpListener, TcpStream};
use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use rustix::net::sockopt;
use sequencer_sockets::{Listener, LocalListener, Network, Socket, Sockets, is_local_enabled};
use sequencer_storage::local_readers::{SOCKET_FILE, SharedLog};
use sequencer_wire::bytes::u64_at;

use crate::node::config::NodeConfig;
use crate::node::hot_loop::{LISTENER, nonce};

/// Time after which the connection of a vanished host is closed. TCP probes idle connections, and gives up on unacknowledged bytes. The limit is much longer
/// than a program may be busy with other work.
const GONE_AFTER: Duration = Duration::from_secs(60);
/// Idle time before the first TCP keep-alive probe, and interval between probes.
const KEEP_ALIVE: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(5));

/// See the module's description.
pub(crate) struct NodeSockets {
    sockets: Sockets,
    listener: TcpListener,
    local: Option<LocalListener>,
}

impl NodeSockets {
    /// The owner of the poll has registered both listeners.
    pub(crate) fn new(sockets: Sockets, listener: TcpListener, local: Option<LocalListener>) -> Self {
        Self { sockets, listener, local }
    }
}

impl Network for NodeSockets {
    type Stream = Socket;

    fn connect(&mut self, to: SocketAddr) -> io::Result<Socket> {
        self.sockets.connect(to)
    }

    fn watch(&mut self, stream: &mut Socket, token: usize) -> io::Result<()> {
        if let Socket::Tcp(stream) = stream {
            notice_when_gone(stream)?;
        }
        self.sockets.watch(stream, token)
    }

    fn unwatch(&mut self, stream: &mut Socket) {
        self.sockets.unwatch(stream);
    }
}

impl Listener for NodeSockets {
    fn accept(&mut self) -> io::Result<Socket> {
        match (self.listener.accept(), &self.local) {
            (Err(error), Some(local)) if error.kind() == io::ErrorKind::WouldBlock => local.accept(),
            (accepted, _) => accepted.map(|(stream, _)| Socket::Tcp(stream)),
        }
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

/// Makes the system close the connection when the other host has vanished.
fn notice_when_gone(stream: &TcpStream) -> rustix::io::Result<()> {
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEP_ALIVE.0)?;
    sockopt::set_tcp_keepintvl(stream, KEEP_ALIVE.1)?;
    sockopt::set_tcp_user_timeout(stream, GONE_AFTER.as_millis() as u32)
}
