//! The system of a Python client: the operating system, or the memory of a stepped node. One type for both keeps a single copy of the client in the module,
//! and costs one branch for each system call.

use std::io::{self, IoSlice, Read, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use sequencer_client::{LocalLog, Os, System};
use sequencer_sockets::{Certificates, Connection, Network, Ready, Stream, Transport};
use sequencer_stepped::{MemoryStream, MemorySystem};

/// A system, or one of its connections.
pub(crate) enum Either<O, M> {
    Os(O),
    Memory(M),
}

pub(crate) type AnySystem = Either<Os, MemorySystem>;
type AnyStream = Either<Connection, MemoryStream>;

macro_rules! either {
    ($value:expr, $inner:ident => $call:expr) => {
        match $value {
            Either::Os($inner) => $call,
            Either::Memory($inner) => $call,
        }
    };
}

/// Calls the network of a system with one of its own connections.
macro_rules! with_own {
    ($system:expr, $any:expr, $network:ident, $stream:ident => $call:expr) => {
        match ($system, $any) {
            (Either::Os(os), Either::Os($stream)) => {
                let $network = os.network();
                $call
            }
            (Either::Memory($network), Either::Memory($stream)) => $call,
            _ => unreachable!("a connection belongs to the system that has made it"),
        }
    };
}

impl System for AnySystem {
    type Network = Self;

    fn network(&mut self) -> &mut Self {
        self
    }

    fn local_log(&mut self) -> Option<&mut LocalLog> {
        either!(self, system => system.local_log())
    }

    fn wait(&mut self, timeout: Option<Duration>, on_ready: &mut dyn FnMut(Ready)) -> io::Result<()> {
        either!(self, system => system.wait(timeout, on_ready))
    }

    fn now_ns(&self) -> u64 {
        either!(self, system => system.now_ns())
    }

    fn fill_random(&mut self, into: &mut [u8]) -> io::Result<()> {
        either!(self, system => system.fill_random(into))
    }
}

impl Network for AnySystem {
    type Stream = AnyStream;

    fn connect(&mut self, to: SocketAddr) -> io::Result<AnyStream> {
        match self {
            Self::Os(os) => os.network().connect(to).map(Either::Os),
            Self::Memory(memory) => memory.connect(to).map(Either::Memory),
        }
    }

    fn connect_plain(&mut self, to: SocketAddr) -> io::Result<AnyStream> {
        match self {
            Self::Os(os) => os.network().connect_plain(to).map(Either::Os),
            Self::Memory(memory) => memory.connect_plain(to).map(Either::Memory),
        }
    }

    fn connect_through(&mut self, tunnel: &Path, to: &str) -> io::Result<AnyStream> {
        match self {
            Self::Os(os) => os.network().connect_through(tunnel, to).map(Either::Os),
            Self::Memory(memory) => memory.connect_through(tunnel, to).map(Either::Memory),
        }
    }

    fn secure(&mut self, certificates: Arc<Certificates>) {
        either!(self, system => system.network().secure(certificates));
    }

    fn watch(&mut self, any: &mut AnyStream, token: usize) -> io::Result<()> {
        with_own!(self, any, network, stream => network.watch(stream, token))
    }

    fn unwatch(&mut self, any: &mut AnyStream) {
        with_own!(self, any, network, stream => network.unwatch(stream));
    }
}

impl Read for AnyStream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        either!(self, stream => stream.read(into))
    }
}

impl Write for AnyStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        either!(self, stream => stream.write(bytes))
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        either!(self, stream => stream.write_vectored(slices))
    }

    fn flush(&mut self) -> io::Result<()> {
        either!(self, stream => stream.flush())
    }
}

impl Stream for AnyStream {
    fn take_error(&self) -> io::Result<Option<io::Error>> {
        either!(self, stream => stream.take_error())
    }

    fn is_connected(&self) -> io::Result<bool> {
        either!(self, stream => stream.is_connected())
    }

    fn peer_host(&self) -> Option<std::net::IpAddr> {
        either!(self, stream => stream.peer_host())
    }

    fn transport(&self) -> Transport {
        either!(self, stream => stream.transport())
    }

    fn tls_failure(&self) -> Option<&str> {
        either!(self, stream => stream.tls_failure())
    }
}
