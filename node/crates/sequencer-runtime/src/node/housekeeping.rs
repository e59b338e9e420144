//! Housekeeping of connections, about fifty times a second: opens, monitors and replaces those to members, and closes those that make no progress.
//!
//! `peer_connections`, `peer_liveness` and `timing` make the decisions; this file carries them out.

use sequencer_core::Now;
use sequencer_names::Found;
use sequencer_protocol::Initiator;
use sequencer_sockets::{Listener, Stream, Transport};
use sequencer_storage::Disk;
use sequencer_wire::NodeId;
use sequencer_wire::mutations::{self, Bug};

use crate::node::connections::{Link, Stage};
use crate::node::hot_loop::{Hot, nonce};
use crate::node::peer_liveness::{Finding, encode_heartbeat};
use crate::node::timing::Timing;

/// Time in which a refused peer or client must read the reason before its connection is closed, in ns.
const CLOSING_NS_MAX: u64 = 2_000_000_000;

impl<N: Listener, D: Disk> Hot<N, D> {
    pub(super) fn keep_connections(&mut self, now: Now) {
        if self.has_to_accept {
            self.accept(now);
        }
        self.watch_members(now);
        for index in self.links.places() {
            if self.links.get(index).is_some_and(|link| is_late(link, &self.timing, now.monotonic_ns)) {
                self.links.close(index);
            }
        }
        self.dial_members(now);
    }

    /// Sends heartbeats on idle connections, and closes connections on which nothing arrives.
    fn watch_members(&mut self, now: Now) {
        let mut heartbeat = Vec::new();
        // Iterate backwards, because closing a connection removes it from the list.
        for number in (0..self.links.peer_count()).rev() {
            let (id, index) = self.links.peer(number);
            let Some(link) = self.links.get(index) else { continue };
            if link.traffic.is_heard {
                self.peers.works(id);
                if let Some(access) = &mut self.access {
                    access.refusals.remove(&id);
                }
            }
            match link.pulse.look(&mut link.traffic, &self.timing, now.monotonic_ns) {
                Finding::Alive => {}
                Finding::Quiet => {
                    heartbeat.clear();
                    encode_heartbeat(&mut heartbeat, self.peers.cluster, self.peers.own, id);
                    let mut sent_bytes = 0;
                    link.send(&heartbeat, &[], &mut sent_bytes);
                    self.links.counts.sent_bytes += sent_bytes;
                }
                Finding::Dead => {
                    self.links.counts.silent += 1;
                    self.links.close(index);
                }
            }
        }
    }

    /// Opens the connections that are due.
    fn dial_members(&mut self, now: Now) {
        let (links, core) = (&self.links, self.replica.core());
        let is_there = |id| links.is_connected(id) || links.is_dialing(id);
        // Do not connect to members that were removed permanently.
        let due = self.peers.due(now.monotonic_ns, |id| is_there(id) || core.is_retired(id));
        let due: Vec<_> = due.map(|due| (due.id, due.address.to_owned(), due.attempt)).collect();
        for (id, address, attempt) in due {
            if id > self.peers.own && attempt == 0 {
                // The other member has the first turn.
                self.peers.tried(id, now.monotonic_ns);
                continue;
            }
            match self.names.find(&address, attempt, now.monotonic_ns) {
                // The connection stays due.
                Found::Pending { .. } => continue,
                Found::Failed(_) => {}
                Found::Address(place) => {
                    let is_plain = self.access.as_mut().is_some_and(|access| access.dials_plain(id));
                    // Without a route or a descriptor there is no connection to wait for.
                    if let Ok(stream) = self.links.connect(place, is_plain) {
                        self.begin_greeting(stream, id, now);
                    }
                }
            }
            self.peers.tried(id, now.monotonic_ns);
        }
    }

    /// Before a connection is closed: notes whether a member has answered TLS with something else, or a certificate was refused.
    pub(super) fn note_missing_tls(&mut self, index: usize) {
        if let (Some(access), Some(link)) = (&mut self.access, self.links.get(index))
            && let Stage::Dialing { target, .. } = link.stage
        {
            if link.transport() == Transport::Unsupported {
                access.without_tls.insert(target);
            } else if let Some(why) = link.tls_failure() {
                access.refusals.insert(target, why.to_owned());
            }
        }
    }

    fn begin_greeting(&mut self, stream: N::Stream, id: NodeId, now: Now) {
        let mut bytes = Vec::new();
        let hello = self.peers.hello(nonce());
        let secret = self.peers.secret.clone().filter(|_| stream.transport() == Transport::Plain);
        let initiator = Initiator::new(&hello, Some(id), secret, &mut bytes);
        let stage = Stage::Dialing { initiator: Box::new(initiator), target: id, begun_ns: now.monotonic_ns };
        // A connection that broke at once needs no handshake.
        if let Some(index) = self.links.add(stream, stage)
            && let Some(link) = self.links.get(index)
        {
            link.tail().extend_from_slice(&bytes);
            self.links.counts.dialed += 1;
        }
    }
}

/// Whether a connection has missed its deadline.
fn is_late(link: &mut Link<impl Stream>, timing: &Timing, now_ns: u64) -> bool {
    if link.is_closing {
        return now_ns >= *link.closing_deadline_ns.get_or_insert(now_ns + CLOSING_NS_MAX);
    }
    match &link.stage {
        Stage::Accepted { deadline_ns, .. } => now_ns >= *deadline_ns,
        Stage::Dialing { begun_ns, .. } => {
            // The first message leaves when the other host's kernel has accepted the connection.
            let is_connected = link.output_bytes() == 0;
            let limit_ns = if is_connected { timing.silence_ns } else { timing.connect_ns };
            let is_late = now_ns >= begun_ns + limit_ns;
            (is_late && !mutations::is_active(Bug::WaitForFirstPacket)) || link.has_failed()
        }
        Stage::Peer | Stage::Client(_) => false,
    }
}
