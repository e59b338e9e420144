//! Who may connect to a node with TLS. The surrounding process replaces rules and certificates while the node runs.
//!
//! Invariant: a connection is open only while the current rules admit it. A renewal of certificates closes none.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use sequencer_protocol::{Hello, RefusalCode, Refused, Role};
use sequencer_sockets::{Certificates, Listener, MEMBERS, Transport};
use sequencer_storage::Disk;
use sequencer_wire::NodeId;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::node::connections::Stage;
use crate::node::error::NodeError;
use crate::node::hot_loop::Hot;
use crate::node::permissions::Permissions;

const NEEDS_TLS: &str = "this node requires TLS; name a directory with certificates in SEQUENCER_TLS_DIR";

/// Content of `access.toml`, with ids instead of names.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Rules {
    directory: PathBuf,
    /// Digest of the files, by which an operator sees that a change has arrived.
    digest: String,
    plain_members: Vec<u32>,
    plain_programs: bool,
    identities: BTreeMap<String, Permissions>,
}

/// Rules and certificates of a node.
pub(crate) struct Access {
    rules: Rules,
    certificates: Arc<Certificates>,
    /// Members that have answered the last attempt without TLS.
    pub(crate) without_tls: BTreeSet<NodeId>,
    /// Reason of the last failure of TLS with each member that has not been connected since.
    pub(crate) refusals: BTreeMap<NodeId, String>,
}

impl Access {
    /// Reads the certificates; not for the hot loop.
    pub(crate) fn load(rules: Rules) -> Result<Self, NodeError> {
        let certificates = Certificates::load(&rules.directory)
            .map_err(|error| NodeError::config("tls_directory", format!("{error}.")))?;
        if certificates.identity != MEMBERS {
            let text = format!(
                "A node needs a certificate for `{MEMBERS}`, but this one is for `{}`.",
                certificates.identity
            );
            return Err(NodeError::config("tls_directory", text));
        }
        Ok(Self { rules, certificates, without_tls: BTreeSet::new(), refusals: BTreeMap::new() })
    }

    /// Whether the next attempt to reach a member is plain. Each plain attempt follows one with TLS.
    pub(crate) fn dials_plain(&mut self, id: NodeId) -> bool {
        self.without_tls.remove(&id) && self.rules.plain_members.contains(&id.0)
    }

    /// Refuses a plain connection at its first message if nobody may use one, so that it learns nothing about the node.
    pub(crate) fn check_transport(&self, transport: &Transport) -> Result<(), Refused> {
        if *transport == Transport::Plain && !self.rules.plain_programs && self.rules.plain_members.is_empty()
        {
            return Err(Refused { code: RefusalCode::NotAuthorized, message: NEEDS_TLS.to_owned() });
        }
        Ok(())
    }

    /// Admits the other side of a handshake. Returns its permissions, if it is a program with a certificate.
    pub(crate) fn admit(
        &self,
        transport: &Transport,
        hello: &Hello,
    ) -> Result<Option<&Permissions>, Refused> {
        self.judge(transport, (hello.role == Role::Peer).then_some(hello.node))
            .map_err(|message| Refused { code: RefusalCode::NotAuthorized, message })
    }

    fn judge(&self, transport: &Transport, member: Option<NodeId>) -> Result<Option<&Permissions>, String> {
        let Transport::Certified { identity, domain } = transport else {
            let is_allowed =
                member.map_or(self.rules.plain_programs, |id| self.rules.plain_members.contains(&id.0));
            return if is_allowed { Ok(None) } else { Err(NEEDS_TLS.to_owned()) };
        };
        match member {
            _ if *domain != self.certificates.domain => {
                Err(format!("the certificate belongs to {domain:?}, not to {:?}", self.certificates.domain))
            }
            Some(_) if identity == MEMBERS => Ok(None),
            Some(_) => Err(format!("{identity:?} may not connect as a member")),
            None => self
                .rules
                .identities
                .get(identity)
                .map(Some)
                .ok_or_else(|| format!("the cluster has no identity {identity:?}")),
        }
    }
}

impl<N: Listener, D: Disk> Hot<N, D> {
    /// Applies new rules and certificates, also to open connections.
    pub(crate) fn secure(&mut self, access: Access) {
        self.links.secure(Arc::clone(&access.certificates));
        for index in self.links.places() {
            let member = self.links.peer_at(index);
            let Some(link) = self.links.get(index) else { continue };
            let transport = link.transport();
            let stays = match (&mut link.stage, access.judge(&transport, member)) {
                (Stage::Accepted { .. }, _) => true,
                (Stage::Dialing { .. }, _) => transport != Transport::Plain,
                (Stage::Peer, verdict) => verdict.is_ok(),
                // The client reconnects, and all its subscriptions and offers are checked again.
                (Stage::Client(client), verdict) => verdict == Ok(client.permissions.as_deref()),
            };
            if !stays {
                self.links.close(index);
            }
        }
        self.access = Some(access);
    }

    /// The field `tls` of the status.
    pub(crate) fn tls_status(&self) -> Option<Value> {
        let Access { rules, refusals, .. } = self.access.as_ref()?;
        let refusals: BTreeMap<u32, &String> = refusals.iter().map(|(id, why)| (id.0, why)).collect();
        let (mut members, mut programs) = (0, BTreeMap::<&str, u32>::new());
        for (_, link) in self.links.iter() {
            match &link.stage {
                Stage::Peer if link.transport() == Transport::Plain => members += 1,
                Stage::Client(client) if client.permissions.is_none() => {
                    *programs.entry(&client.identity).or_default() += 1
                }
                _ => {}
            }
        }
        Some(
            json!({"digest": rules.digest, "plain_members": members, "plain_programs": programs, "refusals": refusals}),
        )
    }
}
