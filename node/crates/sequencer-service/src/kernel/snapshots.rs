//! Saves a kernel as a snapshot, and restores it.

use super::{ApplyError, Kernel};
use crate::engine::{KernelSettings, Place, Unfit};
use crate::machine::StateMachine;
use crate::native::Native;
use crate::snapshot::{Saved, SnapshotError};
use crate::timers::Timers;

impl<M: StateMachine> Kernel<M> {
    /// Returns a snapshot of the whole state at `position`.
    ///
    /// # Errors
    /// [`ApplyError::Stopped`].
    pub fn snapshot(&self) -> Result<Vec<u8>, ApplyError> {
        if let Some(stopped) = &self.stopped {
            return Err(stopped.clone().into());
        }
        let mut state = Vec::new();
        let Native { machine, means, .. } = &self.engine.program;
        machine.save(&mut state);
        let (random, timers) = (means.random.state, means.timers.clone());
        let service = self.engine.settings().service;
        Ok(Saved { service, place: self.engine.place(), name: M::NAME.to_owned(), random, state, timers }
            .pack())
    }

    /// Creates a kernel that continues from a snapshot, as if it had never stopped. Its version may differ from that of the snapshot, if no epoch of this
    /// version has begun there, or if the log contains the end of each one that has.
    ///
    /// # Errors
    /// [`SnapshotError`].
    pub fn restore(snapshot: &[u8], settings: KernelSettings) -> Result<Self, SnapshotError> {
        let Saved { place, random, state, timers, .. } = Self::unpack(snapshot, &settings)?;
        let machine = M::load(&state).map_err(|bad| SnapshotError::State { why: bad.0 })?;
        let mut kernel = Self::new(settings);
        kernel.start_with(place, machine, random, timers)?;
        Ok(kernel)
    }

    /// Decodes a snapshot of this service and this state machine.
    pub(super) fn unpack(snapshot: &[u8], settings: &KernelSettings) -> Result<Saved, SnapshotError> {
        let saved = Saved::unpack(snapshot)?;
        if saved.service != settings.service {
            return Err(SnapshotError::Service { found: saved.service, expected: settings.service });
        }
        if saved.name != M::NAME {
            return Err(SnapshotError::Machine { found: saved.name, expected: M::NAME });
        }
        Ok(saved)
    }

    /// Gives a new kernel its place and its state.
    pub(super) fn start_with(
        &mut self,
        place: Place,
        machine: M,
        random: u64,
        timers: Timers,
    ) -> Result<(), SnapshotError> {
        let (expected, found, position) = (self.version, place.version, place.position);
        self.engine.start_at(place).map_err(|unfit| match unfit {
            Unfit::Damaged => {
                SnapshotError::Damaged { why: "it refers to an epoch that it does not contain" }
            }
            Unfit::Owes(epoch) => SnapshotError::Version { found, expected, epoch, position },
        })?;
        let program = &mut self.engine.program;
        (program.machine, program.means.random.state, program.means.timers) = (machine, random, timers);
        Ok(())
    }
}
