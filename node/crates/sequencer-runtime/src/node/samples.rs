//! Evidence for verdicts on performance: the newest samples of replicas, and the inputs that this node has admitted. The surrounding process takes it once per
//! second, keeps the history and judges it.
//!
//! Invariant: the memory is bounded, also if nobody takes the samples.

use std::collections::BTreeMap;

use sequencer_core::{Core, Now};
use serde_json::{Value, json};

use crate::node::config::Limits;
use crate::node::retention;

const SAMPLES_MAX: usize = 1024;

#[derive(Debug)]
struct Sample {
    data: String,
    arrived_ns: u64,
    /// Log time and commit position at its arrival.
    log: (u64, u64),
}

/// Samples that have not been taken, by service and connection.
#[derive(Debug, Default)]
pub(crate) struct Samples(BTreeMap<(u32, usize), Sample>);

impl Samples {
    /// Replaces the sample of a connection.
    pub(crate) fn note(&mut self, service: u32, link: usize, data: &str, core: &Core, now: Now) {
        if self.0.len() < SAMPLES_MAX && core.ledger().service(service).is_some() {
            let log = (core.time_ns(), core.status().commit.0);
            self.0.insert((service, link), Sample { data: data.into(), arrived_ns: now.monotonic_ns, log });
        }
    }

    /// Returns the evidence as JSON, and forgets the samples.
    pub(crate) fn take(&mut self, core: &Core, limits: &Limits, free_bytes: u64, now: Now) -> Value {
        let describe = |((service, _), Sample { data, arrived_ns, log })| {
            let age_s = now.monotonic_ns.saturating_sub(arrived_ns) as f64 / 1e9;
            json!({"service": service, "data": data, "age_s": age_s, "time_ns": log.0, "commit": log.1})
        };
        // Another leader has replaced an input behind the end of the log.
        let end = core.status().end.position;
        json!({
            "samples": std::mem::take(&mut self.0).into_iter().map(describe).collect::<Value>(),
            "inputs": core.arrivals().filter(|(.., last)| *last < end).collect::<Vec<_>>(),
            "log_may_grow_bytes": retention::may_grow_bytes(limits, core, free_bytes),
        })
    }
}
