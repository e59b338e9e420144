//! Environment of a client: connections, a poll, a clock and randomness. The simulator provides its own.

use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::{Events, Poll, Token, Waker};
use sequencer_names::Names;
use sequencer_sockets::{Network, Ready, Sockets, is_local_enabled};

use crate::error::ClientError;
use crate::local_log::LocalLog;
use crate::settings::Settings;

const WAKER: Token = Token(0);

/// See the module's description.
pub trait System {
    /// Network that makes connections; their tokens are above 0.
    type Network: Network;

    /// Returns the network.
    fn network(&mut self) -> &mut Self::Network;

    /// Returns the reader for the files of a node on this host; `None` if all frames have to arrive over connections.
    fn local_log(&mut self) -> Option<&mut LocalLog> {
        None
    }

    /// Waits until something happens, for at most `timeout` (`None`: without limit; zero: does not wait), and reports the readiness of connections.
    ///
    /// # Errors
    /// The system cannot wait.
    fn wait(&mut self, timeout: Option<Duration>, on_ready: &mut dyn FnMut(Ready)) -> io::Result<()>;

    /// Time since the client was created, in ns.
    fn now_ns(&self) -> u64;

    /// Fills the buffer with random bytes.
    ///
    /// # Errors
    /// The system has no random bytes.
    fn fill_random(&mut self, into: &mut [u8]) -> io::Result<()>;
}

/// The operating system.
pub struct Os {
    sockets: Sockets,
    local_log: Option<LocalLog>,
    pub(crate) poll: Poll,
    waker: Arc<Waker>,
    events: Events,
    start: Instant,
}

impl Os {
    /// Creates the poll of a client, and a resolver that wakes it.
    ///
    /// # Errors
    /// [`ClientError::System`].
    pub fn new(settings: &Settings) -> Result<(Self, Names), ClientError> {
        let os = Self::open(settings.tcp_only || settings.tunnel.is_some())
            .map_err(|source| ClientError::System { what: "cannot create epoll", source })?;
        let wake = Arc::clone(&os.waker);
        // Waking fails only when the poll is gone, and then no thread waits for it.
        Ok((os, Names::new(move || drop(wake.wake()))))
    }

    /// Returns a waker. With it another thread interrupts a wait, or the next one if none is in progress.
    #[must_use]
    pub fn waker(&self) -> Arc<Waker> {
        Arc::clone(&self.waker)
    }

    fn open(tcp_only: bool) -> io::Result<Self> {
        let poll = Poll::new()?;
        let waker = Arc::new(Waker::new(poll.registry(), WAKER)?);
        let registry = poll.registry().try_clone()?;
        let local_log =
            if tcp_only || !is_local_enabled() { None } else { Some(LocalLog::new(registry.try_clone()?)) };
        let sockets = if tcp_only { Sockets::tcp(registry) } else { Sockets::nearest(registry) };
        Ok(Self { sockets, local_log, poll, waker, events: Events::with_capacity(16), start: Instant::now() })
    }
}

impl AsRawFd for Os {
    fn as_raw_fd(&self) -> RawFd {
        self.poll.as_raw_fd()
    }
}

impl System for Os {
    type Network = Sockets;

    fn network(&mut self) -> &mut Sockets {
        &mut self.sockets
    }

    fn local_log(&mut self) -> Option<&mut LocalLog> {
        self.local_log.as_mut()
    }

    fn wait(&mut self, timeout: Option<Duration>, on_ready: &mut dyn FnMut(Ready)) -> io::Result<()> {
        match self.poll.poll(&mut self.events, timeout) {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(()),
            Err(error) => return Err(error),
        }
        for event in &self.events {
            if event.token() != WAKER {
                on_ready(Ready::from(event));
            }
        }
        Ok(())
    }

    fn now_ns(&self) -> u64 {
        self.start.elapsed().as_nanos() as u64
    }

    fn fill_random(&mut self, into: &mut [u8]) -> io::Result<()> {
        getrandom::fill(into).map_err(io::Error::other)
    }
}
