//! One socket: connecting, the handshake, and buffers for input and output.
//!
//! The socket never blocks. The poll reports readiness only once, so the connection remembers it until a call finds nothing more to do.

use std::io::{ErrorKind, IoSlice};

use sequencer_protocol::{
    Hello, Initiator, InputBuffer, MESSAGE_BYTES_MAX, OutputBuffer, RefusalCode, Refused, Welcomed,
    peek_message,
};
use sequencer_sockets::{Network, Ready, Stream, Transport};

use crate::error::Disconnect;

/// Size of one read from the socket, in bytes.
const READ_BYTES: usize = 256 << 10;

enum Phase {
    Connecting,
    Greeting(Box<Initiator>),
    Open,
}

struct Socket<T> {
    stream: T,
    phase: Phase,
    is_readable: bool,
    is_writable: bool,
    /// The node has closed its side. Bytes that it sent before are still to be read.
    is_finished: bool,
}

/// See the module's description. The buffers outlive the sockets.
pub(crate) struct Link<T> {
    token: usize,
    socket: Option<Socket<T>>,
    input: InputBuffer,
    output: OutputBuffer,
}

/// Result of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Intake {
    /// No bytes.
    Nothing,
    /// New bytes; [`Link::message`] returns them.
    Bytes,
}

impl<T: Stream> Link<T> {
    pub(crate) fn new(token: usize) -> Self {
        // Reserve the largest size that is ever needed, so that the buffers never grow. Unused parts take no memory.
        let mut output = OutputBuffer::new();
        output.tail().reserve(MESSAGE_BYTES_MAX);
        let input = InputBuffer::new(MESSAGE_BYTES_MAX + READ_BYTES);
        Self { token, socket: None, input, output }
    }

    /// Starts to connect.
    pub(crate) fn dial<N: Network<Stream = T>>(
        &mut self,
        network: &mut N,
        connect: impl FnOnce(&mut N) -> std::io::Result<T>,
    ) -> Result<(), Disconnect> {
        self.close(network);
        let mut stream = connect(network).map_err(Disconnect::Connect)?;
        network.watch(&mut stream, self.token).map_err(Disconnect::Connect)?;
        self.socket = Some(Socket {
            stream,
            phase: Phase::Connecting,
            is_readable: false,
            is_writable: false,
            is_finished: false,
        });
        Ok(())
    }

    /// Closes the connection and drops all buffered bytes.
    pub(crate) fn close(&mut self, network: &mut impl Network<Stream = T>) {
        if let Some(mut socket) = self.socket.take() {
            network.unwatch(&mut socket.stream);
        }
        self.input.consume(self.input.len());
        self.output.consume(self.output.len());
    }

    /// Records the readiness that the poll reports.
    pub(crate) fn on_ready(&mut self, ready: &Ready) {
        if let Some(socket) = &mut self.socket {
            socket.is_readable |= ready.is_readable;
            socket.is_writable |= ready.is_writable;
            socket.is_finished |= ready.is_finished;
            if ready.is_writable && !matches!(socket.phase, Phase::Connecting) {
                // TLS may have records left. The next write reports an error.
                let _later = socket.stream.flush();
            }
        }
    }

    pub(crate) fn is_readable(&self) -> bool {
        self.socket
            .as_ref()
            .is_some_and(|socket| socket.is_readable && !matches!(socket.phase, Phase::Connecting))
    }

    pub(crate) fn is_open(&self) -> bool {
        self.socket.as_ref().is_some_and(|socket| matches!(socket.phase, Phase::Open))
    }

    /// Whether all output has left the buffer.
    pub(crate) fn is_drained(&self) -> bool {
        self.output.is_empty()
    }

    /// Output buffer to append to; [`Self::flush`] sends it.
    pub(crate) fn tail(&mut self) -> &mut Vec<u8> {
        self.output.tail()
    }

    /// Whether the connection was just established. If so, starts the handshake with `hello`.
    ///
    /// # Errors
    /// The connection cannot be established.
    pub(crate) fn connected(
        &mut self,
        hello: impl FnOnce() -> Result<Hello, Disconnect>,
        secret: Option<&Vec<u8>>,
    ) -> Result<bool, Disconnect> {
        let Some(socket) = &mut self.socket else { return Ok(false) };
        if !matches!(socket.phase, Phase::Connecting) || !socket.is_writable {
            return Ok(false);
        }
        if let Some(error) = socket.stream.take_error().map_err(Disconnect::Connect)? {
            return Err(Disconnect::Connect(error));
        }
        if !socket.stream.is_connected().map_err(Disconnect::Connect)? {
            socket.is_writable = false;
            return Ok(false);
        }
        let initiator = Initiator::new(&hello()?, None, secret.cloned(), self.output.tail());
        socket.phase = Phase::Greeting(Box::new(initiator));
        self.flush().map(|()| true)
    }

    /// Continues the handshake; returns `Some` when it is complete.
    ///
    /// # Errors
    /// The handshake fails.
    pub(crate) fn greet(&mut self) -> Result<Option<Welcomed>, Disconnect> {
        let Self { socket: Some(socket), input, output, .. } = self else { return Ok(None) };
        let Phase::Greeting(initiator) = &mut socket.phase else { return Ok(None) };
        let mut welcomed = None;
        while welcomed.is_none() {
            let Some(message) = peek_message(input.bytes()).map_err(Disconnect::Protocol)? else { break };
            welcomed = initiator.receive(message, output.tail()).map_err(Disconnect::Refused)?;
            let bytes = message.len();
            input.consume(bytes);
        }
        if welcomed.is_some() {
            socket.phase = Phase::Open;
        }
        self.flush().map(|()| welcomed)
    }

    /// Reads once from the socket.
    ///
    /// # Errors
    /// The connection has ended.
    pub(crate) fn read(&mut self) -> Result<Intake, Disconnect> {
        let Self { socket: Some(socket), input, .. } = self else { return Ok(Intake::Nothing) };
        match socket.stream.read(&mut input.room(READ_BYTES)[..READ_BYTES]) {
            Ok(0) => Err(Disconnect::Closed),
            Ok(bytes) => {
                // A short read means that the socket is empty for now. The poll reports the end of the stream only once, so keep reading after it.
                socket.is_readable = bytes == READ_BYTES || socket.is_finished;
                input.filled(bytes);
                Ok(Intake::Bytes)
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                socket.is_readable = false;
                Ok(Intake::Nothing)
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(Intake::Nothing),
            Err(error) if error.kind() == ErrorKind::InvalidData && !matches!(socket.phase, Phase::Open) => {
                let message = if socket.stream.transport() == Transport::Unsupported {
                    "the node does not use TLS; connect without certificates (SEQUENCER_TLS_DIR)".to_owned()
                } else {
                    format!(
                        "TLS: {error}; check that the certificates are current and belong to this cluster"
                    )
                };
                Err(Disconnect::Refused(Refused { code: RefusalCode::NotAuthorized, message }))
            }
            Err(error) => Err(Disconnect::Broken(error)),
        }
    }

    /// Oldest complete message; [`Self::consume`] drops it.
    ///
    /// # Errors
    /// [`Disconnect::Protocol`].
    #[inline]
    pub(crate) fn message(&self) -> Result<Option<&[u8]>, Disconnect> {
        peek_message(self.input.bytes()).map_err(Disconnect::Protocol)
    }

    #[inline]
    pub(crate) fn consume(&mut self, bytes: usize) {
        self.input.consume(bytes);
    }

    /// Sends the buffered output.
    ///
    /// # Errors
    /// [`Disconnect::Broken`].
    pub(crate) fn flush(&mut self) -> Result<(), Disconnect> {
        if self.output.is_empty() { Ok(()) } else { self.send([&[], &[], &[]]) }
    }

    /// Sends the buffered output and then these pieces, in one call. Buffers what the socket does not accept.
    ///
    /// # Errors
    /// [`Disconnect::Broken`].
    pub(crate) fn send(&mut self, pieces: [&[u8]; 3]) -> Result<(), Disconnect> {
        let Self { socket: Some(socket), output, .. } = self else { return Ok(()) };
        let mut sent = 0;
        if socket.is_writable {
            let waiting = output.len();
            let whole = waiting + pieces.iter().map(|piece| piece.len()).sum::<usize>();
            let slices = [output.bytes(), pieces[0], pieces[1], pieces[2]].map(IoSlice::new);
            sent = loop {
                match socket.stream.write_vectored(&slices) {
                    Ok(bytes) => break bytes,
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    Err(error) if error.kind() == ErrorKind::WouldBlock => break 0,
                    Err(error) => return Err(Disconnect::Broken(error)),
                }
            };
            socket.is_writable = sent == whole;
            output.consume(sent.min(waiting));
            sent = sent.saturating_sub(waiting);
        }
        for piece in pieces {
            let gone = sent.min(piece.len());
            sent -= gone;
            if gone < piece.len() {
                output.extend(&piece[gone..]);
            }
        }
        Ok(())
    }
}
