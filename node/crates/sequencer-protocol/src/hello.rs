//! Messages of the handshake, and the refusal.
//!
//! ```text
//! initiator                                   acceptor
//!   | hello: version, role, cluster, identity, nonce -> |
//!   | <- challenge: version, method, its own id, nonce  |
//!   | proof: MAC over both of the above --------------> |
//!   | <- welcome: its own MAC over both, limits         |      or, at any point, refused: code and sentence
//! ```

use sequencer_wire::bytes::{put, u16_at, u32_at};
use sequencer_wire::{ClusterId, ClusterVersion, NodeId};

use crate::error::LinkError;
use crate::message::{HEAD_BYTES, Kind};
use crate::message_decode::open;
use crate::message_encode::{begin, seal};

/// Version of the protocol between nodes and clients. A node accepts only its own version.
pub(crate) const LINK_VERSION: u16 = 1;
/// Size of each nonce, in bytes.
pub const NONCE_BYTES: usize = 32;
/// Minimum size of a secret, in bytes. It must be a random key and not a password, because an attacker can collect MACs and try passwords offline.
pub const SECRET_BYTES_MIN: usize = 32;
/// Maximum length of an identity's name, in bytes.
pub const IDENTITY_BYTES_MAX: usize = 64;
/// Maximum length of an address, in bytes.
pub const ADDRESS_BYTES_MAX: usize = 255;
pub(crate) const MAC_BYTES: usize = 32;

/// Purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::FromRepr, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
#[repr(u8)]
pub enum Role {
    /// Another member of the cluster; messages between members follow.
    Peer = 1,
    /// Client with sessions and subscriptions.
    Client = 2,
    /// Client that may also send commands.
    Operator = 3,
}

/// First message of the initiator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    /// Purpose of the connection.
    pub role: Role,
    /// Newest cluster version that the initiator supports.
    pub supported: ClusterVersion,
    /// Cluster that the initiator expects.
    pub cluster: ClusterId,
    /// Id of the initiator, if it is a member.
    pub node: NodeId,
    /// UUID of the initiator's data, if it is a member.
    pub data: [u8; 16],
    /// Nonce of the initiator.
    pub nonce: [u8; NONCE_BYTES],
    /// Name of the credentials; at most 64 bytes.
    pub identity: String,
    /// Address on which a member listens; at most 255 bytes.
    pub address: String,
}

/// Answer of the acceptor to a hello.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Challenge {
    /// Whether the acceptor requires a proof.
    pub needs_proof: bool,
    /// Newest cluster version that the acceptor supports.
    pub supported: ClusterVersion,
    /// Cluster of the acceptor.
    pub cluster: ClusterId,
    /// Id of the acceptor.
    pub node: NodeId,
    /// UUID of the acceptor's data.
    pub data: [u8; 16],
    /// Nonce of the acceptor.
    pub nonce: [u8; NONCE_BYTES],
}

/// Last message of the handshake: the connection is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Welcome {
    /// Proof of the acceptor; zeros if no proof was required.
    pub mac: [u8; MAC_BYTES],
    /// Size of the largest payload that the node accepts, in bytes.
    pub payload_bytes_max: u32,
}

/// Reason for refusing a connection; the numbers are those on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, strum::FromRepr, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
#[repr(u8)]
pub enum RefusalCode {
    /// The peer speaks another version of the protocol.
    UnsupportedVersion = 1,
    /// The peer belongs to another cluster.
    WrongCluster = 2,
    /// The identity is unknown, its proof is wrong, or it may not take this role. The peer does not learn which.
    NotAuthorized = 3,
    /// The peer is not the expected member.
    WrongNode = 4,
    /// The data of a member have another UUID than in the list of members: its disk was replaced, or two clusters were confused.
    WrongData = 5,
    /// The member was removed permanently.
    Retired = 6,
    /// The maximum number of connections is reached.
    TooManyConnections = 7,
    /// The message is not allowed at this point.
    Protocol = 8,
    /// The node is stopping.
    Stopping = 9,
    /// The node belongs to a cluster that was restored from the expected one. Only for clients that support cluster version 4.
    Restored = 10,
}

/// Refusal of a connection, with a description.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refused {
    /// Reason for the refusal.
    pub code: RefusalCode,
    /// One sentence with the problem and the next step.
    pub message: String,
}

impl Refused {
    pub(crate) fn new(code: RefusalCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// Appends the encoded refusal.
    pub fn encode(&self, into: &mut Vec<u8>) {
        let start = into.len();
        let text = self.message.as_bytes();
        let at = begin(into, Kind::Refused, 0, 8 + text.len());
        into[at] = self.code as u8;
        put(into, at + 2, (text.len() as u16).to_le_bytes());
        into[at + 8..at + 8 + text.len()].copy_from_slice(text);
        seal(&mut into[start..]);
    }
}

impl From<LinkError> for Refused {
    fn from(error: LinkError) -> Self {
        Self::new(RefusalCode::Protocol, error.to_string())
    }
}

/// Decoded message of the handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Greeting {
    Hello(Hello),
    Challenge(Challenge),
    Proof([u8; MAC_BYTES]),
    Welcome(Welcome),
    Refused(Refused),
}

impl Hello {
    pub(crate) fn encode(&self, into: &mut Vec<u8>) {
        let start = into.len();
        let (identity, address) = (self.identity.as_bytes(), self.address.as_bytes());
        assert!(
            identity.len() <= IDENTITY_BYTES_MAX && address.len() <= ADDRESS_BYTES_MAX,
            "the settings limit both lengths"
        );
        let at = begin(into, Kind::Hello, 0, 80 + identity.len() + address.len());
        put(into, at, LINK_VERSION.to_le_bytes());
        into[at + 2] = self.role as u8;
        into[at + 3] = self.supported.0;
        put(into, at + 4, self.node.0.to_le_bytes());
        put(into, at + 8, self.cluster.0);
        put(into, at + 24, self.data);
        put(into, at + 40, self.nonce);
        put(into, at + 72, (identity.len() as u16).to_le_bytes());
        put(into, at + 74, (address.len() as u16).to_le_bytes());
        into[at + 80..at + 80 + identity.len()].copy_from_slice(identity);
        into[at + 80 + identity.len()..at + 80 + identity.len() + address.len()].copy_from_slice(address);
        seal(&mut into[start..]);
    }
}

impl Challenge {
    pub(crate) fn encode(&self, into: &mut Vec<u8>) {
        let start = into.len();
        let at = begin(into, Kind::Challenge, 0, 72);
        put(into, at, LINK_VERSION.to_le_bytes());
        into[at + 2] = u8::from(self.needs_proof);
        into[at + 3] = self.supported.0;
        put(into, at + 4, self.node.0.to_le_bytes());
        put(into, at + 8, self.cluster.0);
        put(into, at + 24, self.data);
        put(into, at + 40, self.nonce);
        seal(&mut into[start..]);
    }
}

impl Welcome {
    pub(crate) fn encode(&self, into: &mut Vec<u8>) {
        let start = into.len();
        let at = begin(into, Kind::Welcome, 0, 40);
        put(into, at, self.mac);
        put(into, at + 32, self.payload_bytes_max.to_le_bytes());
        seal(&mut into[start..]);
    }
}

pub(crate) fn encode_proof(into: &mut Vec<u8>, mac: &[u8; MAC_BYTES]) {
    let start = into.len();
    let at = begin(into, Kind::Proof, 0, MAC_BYTES);
    put(into, at, *mac);
    seal(&mut into[start..]);
}

/// Decodes a message of the handshake; `message` must be complete.
pub(crate) fn decode_greeting(message: &[u8]) -> Result<Greeting, Refused> {
    let (head, body) = open(message)?;
    let bytes = body.bytes;
    // The layout may change with the version, except for the version field itself.
    if matches!(head.kind, Kind::Hello | Kind::Challenge) {
        body.at_least(8)?;
        let version = u16_at(bytes, 0);
        if version != LINK_VERSION {
            let text = format!(
                "the other side uses version {version} of the protocol, and this side version {LINK_VERSION}; upgrade the older one"
            );
            return Err(Refused::new(RefusalCode::UnsupportedVersion, text));
        }
    }
    let greeting = match head.kind {
        Kind::Hello => {
            body.at_least(80)?;
            let (identity, address) = (usize::from(u16_at(bytes, 72)), usize::from(u16_at(bytes, 74)));
            if identity > IDENTITY_BYTES_MAX {
                return Err(body.wrong("the identity's length", identity as u64).into());
            }
            if address > ADDRESS_BYTES_MAX {
                return Err(body.wrong("the address's length", address as u64).into());
            }
            body.exactly(80 + identity + address)?;
            Greeting::Hello(Hello {
                role: Role::from_repr(bytes[2]).ok_or_else(|| body.wrong("the role", u64::from(bytes[2])))?,
                supported: ClusterVersion::announced(bytes[3]),
                cluster: ClusterId(array(bytes, 8)),
                node: NodeId(u32_at(bytes, 4)),
                data: array(bytes, 24),
                nonce: array(bytes, 40),
                identity: body.text("the identity", 80, identity)?.to_owned(),
                address: body.text("the address", 80 + identity, address)?.to_owned(),
            })
        }
        Kind::Challenge => {
            body.exactly(72)?;
            Greeting::Challenge(Challenge {
                needs_proof: bytes[2] != 0,
                supported: ClusterVersion::announced(bytes[3]),
                cluster: ClusterId(array(bytes, 8)),
                node: NodeId(u32_at(bytes, 4)),
                data: array(bytes, 24),
                nonce: array(bytes, 40),
            })
        }
        Kind::Proof => {
            body.exactly(MAC_BYTES)?;
            Greeting::Proof(array(bytes, 0))
        }
        Kind::Welcome => {
            body.exactly(40)?;
            Greeting::Welcome(Welcome { mac: array(bytes, 0), payload_bytes_max: u32_at(bytes, 32) })
        }
        Kind::Refused => {
            body.at_least(8)?;
            let length = usize::from(u16_at(bytes, 2));
            body.exactly(8 + length)?;
            let code = RefusalCode::from_repr(bytes[0])
                .ok_or_else(|| body.wrong("the code of a refusal", u64::from(bytes[0])))?;
            Greeting::Refused(Refused::new(code, body.text("the text of a refusal", 8, length)?))
        }
        other => return Err(LinkError::Kind { kind: other as u8 }.into()),
    };
    Ok(greeting)
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut array = [0; N];
    array.copy_from_slice(&bytes[at..at + N]);
    array
}

/// Returns the messages that both proofs cover, without the constant for each side.
pub(crate) fn transcript(hello: &[u8], challenge: &[u8]) -> Vec<u8> {
    debug_assert!(hello.len() >= HEAD_BYTES && challenge.len() >= HEAD_BYTES);
    [hello, challenge].concat()
}
