//! The records of TLS 1.3 after the handshake, encrypted and decrypted in place (RFC 8446, sections 4.6.3, 5 and 6). rustls derives all keys, and ring has
//! the ciphers.
//!
//! ```text
//! 0 23 | 1 3, 3 | 3 u16 bytes that follow, big-endian | 5 encrypted: content, its type, any number of zeros | tag of 16 bytes
//! ```
//!
//! Invariant: no nonce is used twice with one key, and no key encrypts more records than its cipher allows.
//! Invariant: the caller gets only authentic content, in order, and none behind a `close_notify`. It drops the records after an error.

use ring::aead::{self, Aad, LessSafeKey, UnboundKey};
use rustls::client::ClientConnectionData;
use rustls::crypto::cipher::{Iv, Nonce};
use rustls::kernel::KernelConnection;
use rustls::server::ServerConnectionData;
use rustls::{
    AlertDescription as Alert, ConnectionTrafficSecrets as Secret, Error, ExtractedSecrets, InvalidMessage,
    PeerMisbehaved,
};

pub(super) const HEADER_BYTES: usize = 5;
pub(super) const CONTENT_BYTES_MAX: usize = 1 << 14;
pub(super) const RECORD_BYTES_MAX: usize = HEADER_BYTES + CONTENT_BYTES_MAX + 256;
/// Limit of consecutive records without data: each costs time, and brings the reader no closer to its end.
pub(super) const EMPTY_RECORDS_MAX: u8 = 32;
/// Limit of a handshake message, as in rustls.
const MESSAGE_BYTES_MAX: usize = 1 << 16;

// Types of content.
pub(super) const ALERT: u8 = 21;
pub(super) const HANDSHAKE: u8 = 22;
pub(super) const DATA: u8 = 23;
// Types of handshake messages.
const NEW_SESSION_TICKET: u8 = 4;
const KEY_UPDATE: u8 = 24;
/// Level of an alert.
const FATAL: u8 = 2;

/// Size of the record that begins with this header.
pub(super) fn record_bytes(&[.., high, low]: &[u8; HEADER_BYTES]) -> usize {
    HEADER_BYTES + usize::from(u16::from_be_bytes([high, low]))
}

/// The part of rustls that derives the next keys.
pub(super) enum Schedule {
    Client(KernelConnection<ClientConnectionData>),
    Server(KernelConnection<ServerConnectionData>),
}

macro_rules! either {
    ($schedule:expr, $call:ident) => {
        match $schedule {
            Schedule::Client(side) => side.$call(),
            Schedule::Server(side) => side.$call(),
        }
    };
}

/// Key of one direction.
pub(super) struct Key {
    cipher: LessSafeKey,
    iv: Iv,
    /// Number of the next record.
    pub(super) sequence: u64,
}

impl Key {
    fn new((sequence, secret): (u64, Secret)) -> Result<Self, Error> {
        let (algorithm, key, iv) = match secret {
            Secret::Aes128Gcm { key, iv } => (&aead::AES_128_GCM, key, iv),
            Secret::Aes256Gcm { key, iv } => (&aead::AES_256_GCM, key, iv),
            Secret::Chacha20Poly1305 { key, iv } => (&aead::CHACHA20_POLY1305, key, iv),
            _ => return Err(Error::EncryptError),
        };
        let key = UnboundKey::new(algorithm, key.as_ref()).map_err(|_| Error::EncryptError)?;
        Ok(Self { cipher: LessSafeKey::new(key), iv, sequence })
    }

    fn next_nonce(&mut self) -> aead::Nonce {
        let nonce = Nonce::new(&self.iv, self.sequence);
        self.sequence = self.sequence.checked_add(1).expect("no connection lasts for 2^64 records");
        aead::Nonce::assume_unique_for_key(nonce.0)
    }

    /// Appends one record to `output`. `fill` appends its content, and then the type.
    pub(super) fn seal(&mut self, output: &mut Vec<u8>, fill: impl FnOnce(&mut Vec<u8>)) {
        let start = output.len();
        output.extend_from_slice(&[DATA, 3, 3, 0, 0]);
        fill(output);
        let (header, inner) = output[start..].split_at_mut(HEADER_BYTES);
        let length = u16::try_from(inner.len() + aead::MAX_TAG_LEN).expect("the content fits a record");
        header[3..].copy_from_slice(&length.to_be_bytes());
        let nonce = self.next_nonce();
        let tag = self.cipher.seal_in_place_separate_tag(nonce, Aad::from(header), inner);
        output.extend_from_slice(tag.expect("a record is short enough for each cipher").as_ref());
    }
}

/// See the module's description.
pub(super) struct Records {
    schedule: Schedule,
    pub(super) sending: Key,
    receiving: Key,
    pub(super) records_per_key: u64,
    /// The other side has asked for a new key, which is due before the next data.
    owes_update: bool,
    /// Start of a handshake message that continues in the next record.
    message: Vec<u8>,
    empty_records: u8,
    /// The other side has sent `close_notify`.
    pub(super) is_closed: bool,
}

impl Records {
    pub(super) fn new(secrets: ExtractedSecrets, schedule: Schedule) -> Result<Self, Error> {
        let suite = either!(&schedule, negotiated_cipher_suite).tls13().ok_or(Error::EncryptError)?;
        Ok(Self {
            schedule,
            sending: Key::new(secrets.tx)?,
            receiving: Key::new(secrets.rx)?,
            records_per_key: suite.common.confidentiality_limit,
            owes_update: false,
            message: Vec::new(),
            empty_records: 0,
            is_closed: false,
        })
    }

    /// Appends one record to `output`, behind a key update if that is due. `fill` appends its data: at most [`CONTENT_BYTES_MAX`].
    pub(super) fn seal(&mut self, output: &mut Vec<u8>, fill: impl FnOnce(&mut Vec<u8>)) {
        // The last record of a key announces the next key, or is an alert.
        if std::mem::take(&mut self.owes_update) || self.sending.sequence >= self.records_per_key - 1 {
            self.sending.seal(output, |content| content.extend([KEY_UPDATE, 0, 0, 1, 0, HANDSHAKE]));
            let next = either!(&mut self.schedule, update_tx_secret).and_then(Key::new);
            self.sending = next.expect("the first key had the same cipher");
        }
        self.sending.seal(output, |content| {
            fill(content);
            content.push(DATA);
        });
    }

    /// Appends the alert that explains an error of [`Self::open`] to the other side.
    pub(super) fn abort(mut self, error: &Error, output: &mut Vec<u8>) {
        let alert = match error {
            Error::AlertReceived(_) => return,
            Error::DecryptError => Alert::BadRecordMac,
            Error::PeerSentOversizedRecord => Alert::RecordOverflow,
            Error::InvalidMessage(InvalidMessage::InvalidKeyUpdate) => Alert::IllegalParameter,
            _ => Alert::UnexpectedMessage,
        };
        self.sending.seal(output, |content| content.extend([FATAL, alert.into(), ALERT]));
    }

    /// Decrypts the complete records in `buffer`, and joins their data at its start. Returns the sizes of that data and of those records.
    pub(super) fn open(&mut self, buffer: &mut [u8]) -> Result<(usize, usize), Error> {
        let (mut data_end, mut at) = (0, 0);
        while !self.is_closed
            && let Some(&header) = buffer[at..].first_chunk()
        {
            let end = at + record_bytes(&header);
            if header[0] != DATA {
                return Err(InvalidMessage::InvalidContentType.into());
            } else if end - at > RECORD_BYTES_MAX {
                return Err(Error::PeerSentOversizedRecord);
            } else if end > buffer.len() {
                break;
            }
            let (nonce, encrypted) = (self.receiving.next_nonce(), at + HEADER_BYTES - data_end..);
            let inner = self.receiving.cipher.open_within(
                nonce,
                Aad::from(header),
                &mut buffer[data_end..end],
                encrypted,
            );
            data_end += self.take(inner.map_err(|_| Error::DecryptError)?)?;
            at = end;
        }
        Ok((data_end, at))
    }

    /// Handles a decrypted record, and returns the size of the data at its start.
    fn take(&mut self, inner: &[u8]) -> Result<usize, Error> {
        if inner.len() > CONTENT_BYTES_MAX + 1 {
            return Err(Error::PeerSentOversizedRecord);
        }
        let bytes =
            inner.iter().rposition(|byte| *byte != 0).ok_or(PeerMisbehaved::IllegalTlsInnerPlaintext)?;
        match (inner[bytes], &inner[..bytes]) {
            (HANDSHAKE, part @ [_, ..]) => self.take_handshake(part)?,
            _ if !self.message.is_empty() => {
                return Err(PeerMisbehaved::MessageInterleavedWithHandshakeMessage.into());
            }
            (DATA, []) => {}
            (DATA, _) => {
                self.empty_records = 0;
                return Ok(bytes);
            }
            (ALERT, &[_level, alert]) => match alert.into() {
                Alert::CloseNotify => self.is_closed = true,
                // A `close_notify` follows.
                Alert::UserCanceled => {}
                alert => return Err(Error::AlertReceived(alert)),
            },
            _ => return Err(InvalidMessage::InvalidContentType.into()),
        }
        self.empty_records += 1;
        if self.empty_records > EMPTY_RECORDS_MAX {
            Err(PeerMisbehaved::TooManyEmptyFragments.into())
        } else {
            Ok(0)
        }
    }

    fn take_handshake(&mut self, part: &[u8]) -> Result<(), Error> {
        let mut message = std::mem::take(&mut self.message);
        message.extend_from_slice(part);
        let mut rest = &message[..];
        while let Some((&[kind, high, middle, low], behind)) = rest.split_first_chunk() {
            let bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
            if bytes > MESSAGE_BYTES_MAX {
                return Err(InvalidMessage::HandshakePayloadTooLarge.into());
            }
            let Some((body, behind)) = behind.split_at_checked(bytes) else { break };
            match (kind, body) {
                // The next message would have needed the new key.
                (KEY_UPDATE, _) if !behind.is_empty() => {
                    return Err(PeerMisbehaved::KeyEpochWithPendingFragment.into());
                }
                (KEY_UPDATE, &[is_requested @ (0 | 1)]) => {
                    self.owes_update |= is_requested == 1;
                    self.receiving = Key::new(either!(&mut self.schedule, update_rx_secret)?)?;
                }
                (KEY_UPDATE, _) => return Err(InvalidMessage::InvalidKeyUpdate.into()),
                // A resumed session would outlive its certificate.
                (NEW_SESSION_TICKET, _) if matches!(self.schedule, Schedule::Client(_)) => {}
                _ => return Err(InvalidMessage::UnexpectedMessage("handshake message").into()),
            }
            rest = behind;
        }
        self.message = rest.to_vec();
        Ok(())
    }
}
