//! Mutual authentication with a shared secret that is never sent.
//!
//! Both sides have the secret of an identity, and each contributes a nonce. Each MAC (HMAC-SHA-256, RFC 2104) covers a constant for the side that computes it
//! and both previous messages, including nonces, ids and roles. So a proof cannot be replayed, reflected, or used for another node or role. The handshake
//! does not protect the data that follows: TLS does, and then certificates replace the secrets.
//!
//! Invariant: an initiator with a secret requires a proof of the acceptor, so an attacker cannot disable the authentication.

use hmac::{Hmac, KeyInit, Mac};
use sequencer_wire::{ClusterId, ClusterVersion, NodeId, Position};
use sha2::Sha256;

use crate::hello::{
    Challenge, Greeting, Hello, MAC_BYTES, RefusalCode, Refused, Role, Welcome, decode_greeting,
    encode_proof, transcript,
};

const INITIATOR: &[u8] = b"sequencer link 1, initiator";
const ACCEPTOR: &[u8] = b"sequencer link 1, acceptor";

/// Credentials of one identity.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    /// Name of the identity.
    pub identity: String,
    /// Shared secret.
    pub secret: Vec<u8>,
    /// Role that the identity may take. An operator may also connect as a client.
    pub role: Role,
    /// Class of its sessions, which can own schemas.
    pub class: u16,
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Credential({}, {:?}, class {})", self.identity, self.role, self.class)
    }
}

/// Credentials that a node accepts.
#[derive(Debug, Clone, Default)]
pub struct Keys {
    /// All credentials. Without any, every identity may connect, but only if `insecure` is set.
    pub credentials: Vec<Credential>,
    /// Whether connections need no proof.
    pub insecure: bool,
}

/// Initiator after a successful handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Introduced {
    /// Its hello message.
    pub hello: Hello,
    /// Class of its sessions.
    pub class: u16,
}

enum AcceptorState {
    Waiting,
    Challenged { hello: Hello, transcript: Vec<u8>, credential: Option<Credential> },
    Over,
}

/// Handshake of the side that accepts the connection.
pub struct Acceptor {
    state: AcceptorState,
    cluster: ClusterId,
    node: NodeId,
    data: [u8; 16],
    payload_bytes_max: u32,
    ancestors: Vec<(String, Position)>,
}

impl Acceptor {
    /// Creates the handshake for one connection to this node.
    pub fn new(cluster: ClusterId, node: NodeId, data: [u8; 16], payload_bytes_max: u32) -> Self {
        Self { state: AcceptorState::Waiting, cluster, node, data, payload_bytes_max, ancestors: Vec::new() }
    }

    /// Names the clusters from which this one was restored, each by its UUID and the end of its log that was kept.
    #[must_use]
    pub fn with_ancestors(self, ancestors: Vec<(String, Position)>) -> Self {
        Self { ancestors, ..self }
    }

    fn refuse_cluster(&self, hello: &Hello) -> Refused {
        let (own, wanted) = (self.cluster, hello.cluster.to_string());
        let Some((_, position)) = self.ancestors.iter().find(|(ancestor, _)| *ancestor == wanted) else {
            let text = format!("this node belongs to cluster {own}, not to {wanted}");
            return Refused::new(RefusalCode::WrongCluster, text);
        };
        let knows_code = hello.role != Role::Peer && hello.supported >= ClusterVersion::STORES;
        let text = format!(
            "cluster {wanted} was restored as cluster {own}, which has its log up to position {position} and has lost the rest; connect with the new UUID, and check which of your messages it has"
        );
        Refused::new(if knows_code { RefusalCode::Restored } else { RefusalCode::WrongCluster }, text)
    }

    /// Processes a message and appends the answer. Returns `Some` when the initiator is authenticated: the connection is open after the answer has been sent.
    ///
    /// # Errors
    /// [`Refused`]: send it to the peer, and close the connection.
    pub fn receive(
        &mut self,
        message: &[u8],
        keys: &Keys,
        nonce: [u8; 32],
        into: &mut Vec<u8>,
    ) -> Result<Option<Introduced>, Refused> {
        let greeting = decode_greeting(message)?;
        match (std::mem::replace(&mut self.state, AcceptorState::Over), greeting) {
            (AcceptorState::Waiting, Greeting::Hello(hello)) => {
                if hello.cluster != self.cluster {
                    return Err(self.refuse_cluster(&hello));
                }
                let challenge = Challenge {
                    needs_proof: !keys.insecure,
                    supported: ClusterVersion::NEWEST,
                    cluster: self.cluster,
                    node: self.node,
                    data: self.data,
                    nonce,
                };
                let start = into.len();
                challenge.encode(into);
                let transcript = transcript(message, &into[start..]);
                let credential =
                    keys.credentials.iter().find(|known| known.identity == hello.identity).cloned();
                self.state = AcceptorState::Challenged { hello, transcript, credential };
                Ok(None)
            }
            (AcceptorState::Challenged { hello, transcript, credential }, Greeting::Proof(mac)) => {
                let (class, mac) = if keys.insecure {
                    (credential.map_or(0, |known| known.class), [0; MAC_BYTES])
                } else {
                    let known = credential
                        .filter(|known| verifies(&known.secret, INITIATOR, &transcript, &mac))
                        .filter(|known| {
                            known.role == hello.role
                                || (known.role == Role::Operator && hello.role == Role::Client)
                        })
                        .ok_or_else(|| {
                            let role: &str = hello.role.into();
                            let text = format!(
                                "{:?} may not connect as {role}: unknown identity, wrong secret, or another role; see `credentials` in the node's configuration",
                                hello.identity
                            );
                            Refused::new(RefusalCode::NotAuthorized, text)
                        })?;
                    (known.class, prove(&known.secret, ACCEPTOR, &transcript))
                };
                Welcome { mac, payload_bytes_max: self.payload_bytes_max }.encode(into);
                Ok(Some(Introduced { hello, class }))
            }
            (_, Greeting::Refused(refused)) => Err(refused),
            _ => Err(Refused::new(RefusalCode::Protocol, "unexpected message during the handshake")),
        }
    }
}

/// Acceptor after a successful handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Welcomed {
    /// Id of the node.
    pub node: NodeId,
    /// UUID of the node's data.
    pub data: [u8; 16],
    /// Newest cluster version that the node supports.
    pub supported: ClusterVersion,
    /// Size of the largest payload that the node accepts, in bytes.
    pub payload_bytes_max: u32,
}

enum InitiatorState {
    Waiting { hello: Vec<u8> },
    Proved { challenge: Challenge, transcript: Vec<u8> },
    Over,
}

/// Handshake of the side that opens the connection.
pub struct Initiator {
    state: InitiatorState,
    cluster: ClusterId,
    /// Required id of the node, if there is one.
    expected: Option<NodeId>,
    secret: Option<Vec<u8>>,
}

impl Initiator {
    /// Appends the hello. `secret` belongs to the identity in it; use `None` only for connections that may be insecure.
    pub fn new(hello: &Hello, expected: Option<NodeId>, secret: Option<Vec<u8>>, into: &mut Vec<u8>) -> Self {
        let start = into.len();
        hello.encode(into);
        let state = InitiatorState::Waiting { hello: into[start..].to_vec() };
        Self { state, cluster: hello.cluster, expected, secret }
    }

    /// Processes a message and appends the answer. Returns `Some` when the connection is open.
    ///
    /// # Errors
    /// [`Refused`], by the acceptor or by this side: close the connection.
    pub fn receive(&mut self, message: &[u8], into: &mut Vec<u8>) -> Result<Option<Welcomed>, Refused> {
        let greeting = decode_greeting(message)?;
        match (std::mem::replace(&mut self.state, InitiatorState::Over), greeting) {
            (InitiatorState::Waiting { hello }, Greeting::Challenge(challenge)) => {
                if challenge.cluster != self.cluster {
                    let text =
                        format!("the node belongs to cluster {}, not to {}", challenge.cluster, self.cluster);
                    return Err(Refused::new(RefusalCode::WrongCluster, text));
                }
                if let Some(expected) = self.expected
                    && expected != challenge.node
                {
                    let text = format!(
                        "the node at this address is {}, not {expected}; see `peers` in the configuration",
                        challenge.node
                    );
                    return Err(Refused::new(RefusalCode::WrongNode, text));
                }
                if !challenge.needs_proof && self.secret.is_some() {
                    let text = "the node does not require authentication, but this side has a secret; one of them is configured as insecure";
                    return Err(Refused::new(RefusalCode::NotAuthorized, text));
                }
                let transcript = transcript(&hello, message);
                let mac = match &self.secret {
                    Some(secret) => prove(secret, INITIATOR, &transcript),
                    None => [0; MAC_BYTES],
                };
                encode_proof(into, &mac);
                self.state = InitiatorState::Proved { challenge, transcript };
                Ok(None)
            }
            (InitiatorState::Proved { challenge, transcript }, Greeting::Welcome(welcome)) => {
                if let Some(secret) = &self.secret
                    && !verifies(secret, ACCEPTOR, &transcript, &welcome.mac)
                {
                    let text = "the node does not know the secret of this identity; do not send it any data";
                    return Err(Refused::new(RefusalCode::NotAuthorized, text));
                }
                let Challenge { node, data, supported, .. } = challenge;
                Ok(Some(Welcomed { node, data, supported, payload_bytes_max: welcome.payload_bytes_max }))
            }
            (_, Greeting::Refused(refused)) => Err(refused),
            _ => Err(Refused::new(RefusalCode::Protocol, "unexpected message during the handshake")),
        }
    }
}

fn mac_of(secret: &[u8], side: &[u8], transcript: &[u8]) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret).expect("HMAC accepts keys of any length");
    mac.update(side);
    mac.update(transcript);
    mac
}

fn prove(secret: &[u8], side: &[u8], transcript: &[u8]) -> [u8; MAC_BYTES] {
    mac_of(secret, side, transcript).finalize().into_bytes().into()
}

/// Compares in constant time.
fn verifies(secret: &[u8], side: &[u8], transcript: &[u8], mac: &[u8; MAC_BYTES]) -> bool {
    mac_of(secret, side, transcript).verify_slice(mac).is_ok()
}
