//! Health of services, as the leader sees it in the offers of their replicas.

use sequencer_core::{Core, Now, ReplicaBuild, ServiceState};
use sequencer_wire::{LogVersion, Position};
use serde_json::{Value, json};

use super::{Offer, Place, Queries};

/// Newest report of a replica.
#[derive(Debug)]
pub(super) struct Report {
    data: Box<[u8]>,
    is_standby: bool,
    arrived_ns: u64,
}

/// The declaration that a report names.
#[derive(serde::Deserialize)]
struct Declaring {
    declaration: Option<u64>,
}

/// The part of a report that says whether its replica agrees with the log. It contains no values of messages.
#[derive(serde::Deserialize, serde::Serialize)]
pub(crate) struct Agreement {
    replica: u32,
    mode: String,
    epoch: u32,
    pub(crate) position: u64,
    outvotes: Option<Vec<u32>>,
}

/// The halt that a report describes.
#[derive(serde::Deserialize)]
struct Halting {
    halt: Option<Halt>,
}

/// A halt as a value. The node passes it on, and knows no code.
#[derive(serde::Deserialize, serde::Serialize)]
struct Halt {
    position: u64,
    code: String,
    cause: String,
}

impl Offer {
    /// Returns the present halt as the replica's report describes it. That report may still be about an earlier one.
    fn reported_halt(&self) -> Option<Halt> {
        let (at, _) = self.halt.as_ref()?;
        let found = serde_json::from_slice::<Halting>(&self.report.as_ref()?.data).ok()?;
        found.halt.filter(|halt| halt.position == at.0)
    }

    /// Whether the replica runs the active version, and has its state.
    fn is_active(&self, service: &ServiceState) -> bool {
        self.has_active_version(service) && self.report.as_ref().is_none_or(|report| !report.is_standby)
    }

    /// Whether the replica answers for its service.
    pub(super) fn works(&self, service: &ServiceState) -> bool {
        self.is_active(service)
            && self.halt.is_none()
            && !service.is_abandoned()
            && !service.reports.contains(&(service.current.epoch, self.serve.replica))
    }
}

impl Queries {
    /// Returns the service of a connection's offer, if its replica works.
    pub(crate) fn working_service(&self, place: Place, core: &Core) -> Option<u32> {
        let offer = self.offers.iter().find(|offer| offer.place == place)?;
        offer.works(core.ledger().service(offer.serve.service)?).then_some(offer.serve.service)
    }

    /// Keeps the newest report of a replica.
    pub(crate) fn note_report(&mut self, place: Place, data: &[u8], is_standby: bool, now: Now) {
        if let Some(offer) = self.offers.iter_mut().find(|offer| offer.place == place) {
            offer.report = Some(Report { data: data.into(), is_standby, arrived_ns: now.monotonic_ns });
        }
    }

    /// The connected replicas of a service, with their reports.
    pub(crate) fn reports(&self, id: u32, now: Now) -> Value {
        let describe = |Offer { serve, report, .. }: &Offer| {
            json!({
                "replica": serve.replica,
                "version": serve.version,
                "data": report.as_ref().map(|report| base64(&report.data)),
                "age_s": report.as_ref().map(|report| (now.monotonic_ns - report.arrived_ns) as f64 / 1e9),
            })
        };
        self.offers.iter().filter(|offer| offer.serve.service == id).map(describe).collect()
    }

    /// For each active replica of a service that has sent a report: how far it agrees with the log.
    pub(crate) fn agreements(&self, core: &Core, id: u32) -> Vec<Agreement> {
        let service = core.ledger().service(id);
        self.offers
            .iter()
            .filter(|offer| offer.serve.service == id && service.is_some_and(|it| offer.is_active(it)))
            .filter_map(|offer| serde_json::from_slice(&offer.report.as_ref()?.data).ok())
            .collect()
    }

    /// For each working replica that names its declaration: its service, and whether the catalogue has that declaration.
    pub(crate) fn declaring(&self, core: &Core) -> impl Iterator<Item = (u32, bool)> {
        let ledger = core.ledger();
        self.offers.iter().filter_map(|offer| {
            let id = offer.serve.service;
            let report =
                offer.report.as_ref().filter(|_| ledger.service(id).is_some_and(|it| offer.works(it)))?;
            let own = serde_json::from_slice::<Declaring>(&report.data).ok()?.declaration?;
            Some((id, own == ledger.declaration_digest(id)?))
        })
    }

    /// Number of a connected replica of the service that knows no typed records.
    pub(crate) fn outdated_replica(&self, id: u32) -> Option<u32> {
        let outdated = self.offers.iter().find(|offer| offer.serve.service == id && offer.is_outdated());
        outdated.map(|offer| offer.serve.replica)
    }

    /// The builds of all connected replicas.
    pub(crate) fn builds(&self) -> impl Iterator<Item = ReplicaBuild> {
        self.offers.iter().map(|Offer { serve, supported, .. }| ReplicaBuild {
            service: serve.service,
            version: Some(serve.version),
            supported: *supported,
        })
    }

    /// Notes that a replica has halted at a position, or runs again.
    pub(crate) fn note_halt(&mut self, place: Place, at: Position, reason: &str, core: &Core) {
        if let Some(offer) = self.offers.iter_mut().find(|offer| offer.place == place) {
            offer.halt = (at > Position(0)).then(|| (at, reason.into()));
            offer.has_halted_after_skip =
                core.ledger().service(offer.serve.service).is_some_and(|service| service.skips.contains(&at));
        }
    }

    /// Returns position and reason of the input at which a service has halted: active replicas have stopped, and too few others are left to answer.
    ///
    /// Invariant: a halt ends with the skip or the take-over that resolves it, although the replicas withdraw their reports only after their restart.
    pub(crate) fn halt_of(&self, core: &Core, id: u32) -> Option<(Position, &str)> {
        let service = core.ledger().service(id).filter(|service| !service.is_abandoned())?;
        let offers = || self.offers.iter().filter(|it| it.serve.service == id && it.is_active(service));
        if offers().filter(|offer| offer.works(service)).count() >= usize::from(service.agree) {
            return None;
        }
        // The replica that has come furthest decides.
        let halts = offers().filter_map(|offer| Some((offer.halt.as_ref()?, offer.has_halted_after_skip)));
        let ((at, reason), is_after_skip) =
            halts.max_by_key(|((at, _), is_after_skip)| (*at, *is_after_skip))?;
        (is_after_skip || !service.skips.contains(at)).then_some((*at, reason))
    }

    /// Notes which services have too few working replicas to answer.
    pub(crate) fn watch_services(&mut self, core: &Core, now: Now) {
        for (id, service) in core.ledger().services() {
            let works = |offer: &&Offer| offer.serve.service == id && offer.works(service);
            if core.admits() && self.offers.iter().filter(works).count() < usize::from(service.agree) {
                self.down_ns.entry(id).or_insert(now.monotonic_ns);
            } else {
                self.down_ns.remove(&id);
            }
        }
    }

    /// Adds the fields that only a leader knows to the status of a service.
    pub(crate) fn add_health(&self, status: &mut Value, id: u32, service: &ServiceState, now: Now) {
        let describe = |offer @ Offer { serve, host, halt, .. }: &Offer| {
            json!({
                "replica": serve.replica,
                "is_active": offer.is_active(service),
                "runs_ahead": offer.runs_ahead,
                "version": serve.version,
                "host": host.map(|host| host.to_string()),
                "metrics_port": serve.metrics_port,
                "halted_at": halt.as_ref().map(|(at, _)| at),
                "reason": halt.as_ref().map_or("", |(_, reason)| reason),
                "halt": offer.reported_halt(),
            })
        };
        status["connected"] =
            self.offers.iter().filter(|offer| offer.serve.service == id).map(describe).collect();
        status["next_run_by"] =
            service.switches.first().map(|next| LogVersion::read(next.version).runner).into();
        status["is_taken_over"] = service.is_abandoned().into();
        status["is_passed_over"] = service.is_passed_over().into();
        status["down_s"] = self.down_ns.get(&id).map(|since| (now.monotonic_ns - since) as f64 / 1e9).into();
    }
}

/// Encodes bytes for JSON, as in section 4 of RFC 4648.
fn base64(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::with_capacity(bytes.len().div_ceil(3) * 4);
    for chunk in bytes.chunks(3) {
        let bits =
            chunk.iter().zip([16, 8, 0]).fold(0, |bits, (byte, shift)| bits | usize::from(*byte) << shift);
        for (index, shift) in [18, 12, 6, 0].into_iter().enumerate() {
            text.push(if index <= chunk.len() { char::from(DIGITS[bits >> shift & 63]) } else { '=' });
        }
    }
    text
}
