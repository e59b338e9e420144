//! Carries out the effects of the core, in its order: writes, messages to peers, and reads for followers.

use sequencer_core::{Effect, Event, FrameSource, Now, Outgoing};
use sequencer_storage::{Disk, StorageError};
use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{Envelope, NodeId, Term, encode_append_header, encode_peer};

use super::{PendingRead, Replica};
use crate::error::ReplicaError;
use crate::host::Host;

impl<D: Disk> Replica<D> {
    /// Carries out the effects of the last step, then its reads.
    pub(super) fn carry_out(
        &mut self,
        frames: &[u8],
        now: Now,
        host: &mut impl Host,
    ) -> Result<(), ReplicaError> {
        let effects = std::mem::take(&mut self.effects);
        let outcome = effects.as_slice().iter().try_for_each(|effect| {
            host.observe(effect, &self.core);
            self.act(effect, frames, host)
        });
        self.effects = effects;
        self.effects.clear();
        self.or_fail(outcome, now, host)?;
        if self.is_full {
            self.core.hold_writes(self.log.end());
        }
        while let Some(pending) = self.reads.pop() {
            let mut read = std::mem::take(&mut self.read);
            read.clear();
            let outcome = self.read_for_peer(pending, &mut read, now, host);
            self.read = read;
            outcome?;
        }
        Ok(())
    }

    /// Reads log or snapshot bytes for a follower, and passes them to the core.
    fn read_for_peer(
        &mut self,
        pending: PendingRead,
        read: &mut Vec<u8>,
        now: Now,
        host: &mut impl Host,
    ) -> Result<(), ReplicaError> {
        match pending {
            PendingRead::Log { peer, id, from, limit_bytes } => {
                let outcome = self.log.read(from, limit_bytes, read);
                if outcome.as_ref().is_err_and(StorageError::is_temporary) {
                    self.late_reads.push(pending);
                    return Ok(());
                }
                self.or_fail(outcome, now, host)?;
                self.step(Event::LogRead { peer, id, from, frames: read }, now, host)
            }
            PendingRead::Snapshot { peer, id, offset, limit_bytes } => {
                // Only a log that starts above 0 has a base snapshot; before that no follower needs one.
                let Some(snapshot) = self.log.base_snapshot() else { return Ok(()) };
                let offset = if offset < snapshot.bytes { offset } else { 0 };
                let outcome = self.log.read_base_snapshot(offset, limit_bytes, read);
                self.or_fail(outcome, now, host)?;
                let (last, total_bytes) = (snapshot.end, snapshot.bytes);
                self.step(Event::SnapshotRead { peer, id, last, total_bytes, offset, bytes: read }, now, host)
            }
        }
    }

    fn act(&mut self, effect: &Effect, bytes: &[u8], host: &mut impl Host) -> Result<(), StorageError> {
        if matches!(effect, Effect::Write { .. } | Effect::Install { .. })
            && !mutations::is_active(Bug::AllowDowngrade)
        {
            self.log.require_version(self.core.ledger().version())?;
        }
        match *effect {
            Effect::SaveHardState(state) => self.log.save_hard_state(&state),
            Effect::Cut { to } if to < self.log.end() => {
                self.log.cut(to)?;
                // The truncation waited for a running trim to finish. Report the new start, so that the core does not request trimmed frames.
                self.note_saved()
            }
            // The truncated frames were never passed to storage.
            Effect::Cut { .. } => Ok(()),
            // Earlier frames are still unwritten, so this write has to wait as well.
            Effect::Write { .. } if self.is_full => Ok(()),
            Effect::Write { from, to } => {
                assert!(self.log.end() == from, "a write at {from} does not continue the stored log");
                match self.core.log_bytes(from, to).try_for_each(|bytes| self.log.append(&[bytes])) {
                    Err(error) if error.is_temporary() && !mutations::is_active(Bug::StopWithoutRoom) => {
                        self.is_full = true;
                        Ok(())
                    }
                    outcome => outcome,
                }
            }
            Effect::Send { to, term, ref message } => {
                self.send(to, term, message, bytes, host);
                Ok(())
            }
            Effect::ReadLog { peer, id, from, limit_bytes } => {
                self.reads.push(PendingRead::Log { peer, id, from, limit_bytes });
                Ok(())
            }
            Effect::ReadSnapshot { peer, id, offset, limit_bytes } => {
                self.reads.push(PendingRead::Snapshot { peer, id, offset, limit_bytes });
                Ok(())
            }
            Effect::Install { last } => {
                self.log.install(last, self.core.installed_bytes())?;
                self.note_saved()
            }
            Effect::Committed { position } => {
                self.log.note_commit(position);
                Ok(())
            }
            Effect::RoleChanged { .. } => Ok(()),
        }
    }

    fn send(&mut self, to: NodeId, term: Term, message: &Outgoing, bytes: &[u8], host: &mut impl Host) {
        let config = self.core.config();
        let envelope = Envelope { cluster: config.cluster, from: config.id, to, term };
        self.message.clear();
        let Outgoing::Append { previous, commit, round, from, to: end, source } = *message else {
            encode_peer(&mut self.message, &envelope, &message.with_bytes(bytes));
            return host.send(to, &self.message, &[]);
        };
        // The frames are sent from their place after the header, without a copy.
        let frames = match source {
            FrameSource::Event => bytes,
            FrameSource::Buffer if from == end => &[],
            FrameSource::Buffer => {
                self.core.log_bytes(from, end).next().expect("an append lies within one block")
            }
        };
        assert!(frames.len() as u64 == end.0 - from.0, "an append lies within one block");
        encode_append_header(&mut self.message, &envelope, previous, commit, round, frames.len());
        host.send(to, &self.message, frames);
    }

    /// Passes a success on. A failure takes the replica out of action; a leader hands over before that.
    pub(super) fn or_fail<T>(
        &mut self,
        outcome: Result<T, StorageError>,
        now: Now,
        host: &mut impl Host,
    ) -> Result<T, ReplicaError> {
        outcome.map_err(|error| {
            self.failed = true;
            self.effects.clear();
            self.core.step(Event::StorageFailed, now, &mut self.effects);
            let effects = std::mem::take(&mut self.effects);
            for effect in effects.as_slice() {
                host.observe(effect, &self.core);
                if let Effect::Send { to, term, ref message } = *effect {
                    self.send(to, term, message, &[], host);
                }
            }
            ReplicaError::Storage(error)
        })
    }
}
