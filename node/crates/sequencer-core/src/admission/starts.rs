//! Admission rules for services that start before their registration. See `docs/internals/starts.md`.
//!
//! 1. `services_expected` gives one start to all its names that the log does not know. For any other name it changes nothing, except that it may add history to an announcement.
//! 2. History needs the log from its beginning. The sender has found the trimmed part in the stores, and the leader checks that no trim has passed that part.
//! 3. The first registration of an announced service carries its start in the header. So one frame says all that a replica or a replay must know.
//! 4. Deleting a service that is only announced withdraws the announcement.
//!
//! Invariant: the start of a service never changes after its registration, and the log from there on is held without a gap between the two frames.

use sequencer_wire::{Expectation, FrameKind, NAME_BYTES_MAX, Record};

use super::sessions::check_range;
use super::{Head, Ruling};
use crate::core::Core;
use crate::event::Now;
use crate::refusal::Refusal;
use crate::reply::Outcome;

/// Largest number of services in a cluster, including announced ones: trimming the log checks each of them.
const SERVICES_MAX: usize = 1024;

impl Core {
    /// Checks that a service may be registered or announced with this id and name.
    pub(super) fn check_service(&self, id: u32, name: &str) -> Result<(), Refusal> {
        check_range("service id", u64::from(id), 1, u64::from(u32::MAX))?;
        check_range("name bytes", name.len() as u64, 1, NAME_BYTES_MAX as u64)?;
        let (services, retention) = (&self.ledger.services, &self.ledger.retention);
        let known = services.get(&id).map(|it| &it.name);
        match known.or(retention.expected(id, name).map(|it| &it.name)) {
            Some(known) if **known != *name => Err(Refusal::ServiceTaken { service: id }),
            None if services.len() + retention.expected.len() >= SERVICES_MAX => {
                Err(Refusal::TooManyServices { limit: SERVICES_MAX })
            }
            _ => Ok(()),
        }
    }

    pub(super) fn admit_expectation(&mut self, expectation: &Expectation<'_>, now: Now) -> Ruling {
        expectation.services().try_for_each(|(id, name)| self.check_service(id, name))?;
        let news =
            expectation.services().filter(|service| self.ledger.is_news(expectation, *service)).count();
        let retention = &self.ledger.retention;
        if news == 0 {
            return Ok(Outcome::AlreadyAdmitted { last: 0 });
        }
        if self.ledger.services.len() + retention.expected.len() + news > SERVICES_MAX {
            return Err(Refusal::TooManyServices { limit: SERVICES_MAX });
        }
        if expectation.has_history != 0 && expectation.stored_to < retention.floor {
            return Err(Refusal::HistoryTrimmed { floor: retention.floor });
        }
        self.append_record(0, &Record::ServicesExpected(*expectation), false, now)
    }

    /// Withdraws the announcement of a service that has not registered.
    pub(super) fn withdraw_expectation(&mut self, id: u32, now: Now) -> Ruling {
        if !self.ledger.retention.expected.iter().any(|it| it.id == id) {
            return Err(Refusal::UnknownService { service: id });
        }
        self.append_record(id, &Record::ExpectationWithdrawn, false, now)
    }

    /// Header of a registration; see [`sequencer_wire::ServiceStart`].
    pub(super) fn registration_head(&self, id: u32, name: &str) -> Head {
        let head = Head::of(FrameKind::ServiceRegistration, id);
        let expected = self.ledger.retention.expected(id, name).filter(|_| self.ledger.service(id).is_none());
        expected.map_or(head, |it| Head { sequence: it.from.0, cause: it.at, ..head })
    }
}
