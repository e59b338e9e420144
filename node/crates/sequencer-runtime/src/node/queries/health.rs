//! Health of services, as the leader sees it in the offers of their replicas.

use sequencer_core::{Core, Now, ServiceState};
use sequencer_wire::{LogVersion, Position};
use serde_json::{Value, json};

use super::{Offer, Place, Queries};

impl Queries {
    /// Notes that a replica has halted at a position, or runs again.
    pub(crate) fn note_halt(&mut self, place: Place, at: Position, reason: &str) {
        if let Some(offer) = self.offers.iter_mut().find(|offer| offer.place == place) {
            offer.halt = (at > Position(0)).then(|| (at, reason.into()));
        }
    }

    /// Notes which services have too few working replicas to answer.
    pub(crate) fn watch_services(&mut self, core: &Core, now: Now) {
        for (id, service) in core.ledger().services() {
            let works = |offer: &&Offer| {
                (offer.serve.service, offer.serve.version) == (id, service.current.version)
                    && offer.halt.is_none()
                    && !service.is_abandoned()
                    && !service.reports.contains(&(service.current.epoch, offer.serve.replica))
            };
            if core.admits() && self.offers.iter().filter(works).count() < usize::from(service.agree) {
                self.down_ns.entry(id).or_insert(now.monotonic_ns);
            } else {
                self.down_ns.remove(&id);
            }
        }
    }

    /// Adds the fields that only a leader knows to the status of a service.
    pub(crate) fn add_health(&self, status: &mut Value, id: u32, service: &ServiceState, now: Now) {
        let describe = |Offer { serve, host, halt, .. }: &Offer| {
            json!({
                "replica": serve.replica,
                "is_active": serve.version == service.current.version,
                "version": serve.version,
                "host": host.map(|host| host.to_string()),
                "metrics_port": serve.metrics_port,
                "halted_at": halt.as_ref().map(|(at, _)| at),
                "reason": halt.as_ref().map_or("", |(_, reason)| reason),
            })
        };
        status["connected"] =
            self.offers.iter().filter(|offer| offer.serve.service == id).map(describe).collect();
        status["next_run_by"] =
            service.switches.first().map(|next| LogVersion::read(next.version).runner).into();
        status["is_taken_over"] = service.is_abandoned().into();
        status["down_s"] = self.down_ns.get(&id).map(|since| (now.monotonic_ns - since) as f64 / 1e9).into();
    }
}
