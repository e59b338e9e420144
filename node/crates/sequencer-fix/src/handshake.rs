//! The first message of a connection, as far as it is needed to choose and admit the counterparty.

use crate::{Dictionary, Garble, Message, Piece, Splitter, tag};

/// Nobody is known yet, so the limit is low.
const LOGON_BYTES_MAX: usize = 16 << 10;

/// Why a connection does not begin with a Logon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum NoLogon {
    #[error("its first message is garbled: {0}")]
    Garbled(Garble),
    #[error("its first message is larger than {LOGON_BYTES_MAX} bytes")]
    TooLarge,
    #[error("its first message is no Logon")]
    OtherMessage,
}

/// The claims of a Logon. A missing field is empty.
pub struct LogonClaims(Message);

impl LogonClaims {
    /// Reads the first bytes of a connection; `None` if more are needed.
    pub fn read(bytes: &[u8], dictionary: &Dictionary) -> Result<Option<Self>, NoLogon> {
        let mut splitter = Splitter::new(LOGON_BYTES_MAX);
        splitter.feed(bytes);
        match splitter.next_piece() {
            None if bytes.len() <= LOGON_BYTES_MAX => Ok(None),
            None | Some(Piece::TooLarge { .. }) => Err(NoLogon::TooLarge),
            Some(Piece::Garbled(why)) => Err(NoLogon::Garbled(why)),
            Some(Piece::Message(bytes)) => {
                let message = Message::read(bytes, dictionary);
                if message.code() == b"A" { Ok(Some(Self(message))) } else { Err(NoLogon::OtherMessage) }
            }
        }
    }

    /// Returns BeginString, SenderCompID, TargetCompID, SenderSubID, TargetSubID and Username.
    pub fn names(&self) -> [&[u8]; 6] {
        [
            tag::BEGIN_STRING,
            tag::SENDER_COMP_ID,
            tag::TARGET_COMP_ID,
            tag::SENDER_SUB_ID,
            tag::TARGET_SUB_ID,
            tag::USERNAME,
        ]
        .map(|tag| self.0.get(tag).unwrap_or_default())
    }

    /// Returns Password, or else RawData, because FIX 4.2 has no field for a password.
    pub fn password(&self) -> &[u8] {
        self.0.get(tag::PASSWORD).or_else(|| self.0.get(tag::RAW_DATA)).unwrap_or_default()
    }
}
