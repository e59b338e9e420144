//! Chooses the replicas that run ahead, from their offers.
//!
//! Invariant: a service has a runner only while another replica is steady too, because a runner restarts when its frames are replaced.

use sequencer_core::{Core, Now, ServiceState};

use super::{Offer, Place, Queries};
use crate::node::running_ahead::allows_runner;

/// Time for which a notice counts. Replicas repeat it each second, so one that hangs is neither a runner nor a reserve for long.
const NOTICE_NS: u64 = 3_000_000_000;

/// A replica's notice that it answers at the end of the log.
#[derive(Debug)]
pub(super) struct Steady {
    /// Ids of the schemas that it handles, ascending.
    schemas: Vec<u16>,
    arrived_ns: u64,
}

impl Offer {
    fn is_steady(&self, service: &ServiceState, now: Now) -> bool {
        self.works(service)
            && self.steady.as_ref().is_some_and(|it| now.monotonic_ns - it.arrived_ns < NOTICE_NS)
    }
}

impl Queries {
    /// Keeps a replica's notice; one without schemas withdraws the last one.
    pub(crate) fn note_steady(&mut self, place: Place, schemas: impl Iterator<Item = u16>, now: Now) {
        if let Some(offer) = self.offers.iter_mut().find(|offer| offer.place == place) {
            let mut schemas: Vec<u16> = schemas.collect();
            schemas.sort_unstable();
            offer.steady = (!schemas.is_empty()).then_some(Steady { schemas, arrived_ns: now.monotonic_ns });
        }
    }

    /// Returns connection, service and schemas of each runner. A runner stays as long as it may.
    pub(crate) fn choose_runners(
        &mut self,
        core: &Core,
        now: Now,
    ) -> impl Iterator<Item = (Place, u32, &[u16])> {
        self.keep_term(core);
        for (id, service) in core.ledger().services() {
            let steady =
                || self.offers.iter().filter(|it| it.serve.service == id && it.is_steady(service, now));
            let chosen = steady().find(|offer| offer.runs_ahead).or_else(|| steady().next());
            let has_reserve =
                |runner: &&Offer| steady().any(|other| other.serve.replica != runner.serve.replica);
            let chosen =
                chosen.filter(has_reserve).filter(|_| allows_runner(service)).map(|offer| offer.place);
            for offer in self.offers.iter_mut().filter(|offer| offer.serve.service == id) {
                offer.runs_ahead = Some(offer.place) == chosen;
            }
        }
        let runners = self.offers.iter().filter(|offer| offer.runs_ahead);
        runners
            .filter_map(|offer| Some((offer.place, offer.serve.service, &offer.steady.as_ref()?.schemas[..])))
    }
}
