//! A service whose state crosses each switch as an export. One actor plays the administrator and the replicas of all versions.
//!
//! It decides from the committed log, which lags behind the leader's, and without any care: it answers while a switch is pending, exports while answers are in
//! flight, as a halted replica does beside a working one, and sends both decisions, also for switches that have ended. So only the leader's rules keep order.
//!
//! Checked: each input is answered once, in order, and no switch stays undecided. The checker's rules judge the records and the trims.

use std::collections::VecDeque;

use sequencer_wire::{
    Converted, ExportPlace, ExportPurpose, ExportWanted, Exported, FrameKind, Frames, Position, Record,
    SwitchKind, SwitchMethod, SwitchRecord, Text, Void, VoidReason,
};

use super::{Actor, Asked, Control, Reply, Told, View};
use crate::checker::Committed;
use crate::profile::MS;

/// Id of the service.
const SERVICE: u32 = 50;
/// Inputs may still lack their answers if they lie at most this many bytes before the end of the log.
const IN_FLIGHT_BYTES: u64 = 3_000;

/// See the module's description.
#[derive(Default)]
pub(crate) struct Converting {
    /// End of the log that the actor has read.
    read: Position,
    /// Inputs without an answer in that log.
    unanswered: VecDeque<Position>,
    /// Vote for the newest switch that has an export.
    vote: Option<Converted>,
    is_switching: bool,
}

impl Converting {
    /// Whether a seed has this service. These seeds finalize the newest cluster version at some time.
    pub(crate) fn is_in(seed: u64) -> bool {
        seed.is_multiple_of(10)
    }

    fn follow(&mut self, registered_at: Position, view: &mut View<'_>) {
        let (from, end) = (self.read.max(registered_at), view.log.end());
        let bytes = view.log.bytes_between(from, end);
        for frame in Frames::new(bytes, from, view.log.terms().term_before(from)).map_while(Result::ok) {
            let fields = frame.fields;
            match fields.kind {
                // One message in four is an input of this service.
                FrameKind::Message if fields.source_sequence.is_multiple_of(4) => {
                    self.unanswered.push_back(frame.at)
                }
                FrameKind::Output if fields.source_id == SERVICE => {
                    let due = self.unanswered.pop_front();
                    if due != Some(fields.cause) {
                        view.told
                            .push(Told::Differs(format!("{} is answered instead of {due:?}", fields.cause)));
                    }
                }
                FrameKind::ClusterVersion if fields.source_id == SERVICE => {
                    match frame.body().ok().and_then(|body| Record::of(&body, 0, 0)) {
                        Some(Record::Converted(_)) => view.stats.hit("switches converted"),
                        Some(Record::Void(_)) => view.stats.hit("switches void"),
                        _ => {}
                    }
                }
                _ => {}
            }
        }
        self.read = end;
    }
}

impl Actor for Converting {
    fn act(&mut self, view: &mut View<'_>) -> u64 {
        let Some(leader) = view.leader else { return 50 * MS };
        let Some(model) = view.rules.service(SERVICE) else {
            let name = "converting".to_owned();
            let control = Control::RegisterService {
                id: SERVICE,
                name,
                version: 1,
                hold_bytes_max: 1,
                tick_ns: 0,
                agree: 1,
            };
            view.send(leader, 0, Asked::Control(control));
            return 50 * MS;
        };
        self.follow(model.registered_at, view);
        let ((epoch, k), version, seen) = (model.last_output(), model.newest_version(), model.newest_epoch());
        let undecided = model.conversion.undecided;
        self.is_switching = undecided.is_some();
        if let Some((switch, start)) = undecided.and_then(|switch| Some((switch, switch.exported?))) {
            self.vote = Some(Converted {
                request: switch.at,
                epoch: seen,
                version: switch.version,
                start,
                digest: 1,
            });
        }
        let export = |request, position| {
            let (place, problem) = (ExportPlace::Store, Text(""));
            let (replica, digest, size, hash, seconds_ns) = (1, 1, 1, 1, 1);
            Record::Exported(Exported {
                request,
                replica,
                epoch,
                position,
                k,
                digest,
                size,
                hash,
                seconds_ns,
                place,
                problem,
            })
        };
        let record = match (view.rng.below(16), undecided, self.vote) {
            _ if view.is_healed => None,
            (0..2, ..) => Some(Record::Switch(SwitchRecord {
                seen,
                kind: SwitchKind::Promotion,
                method: SwitchMethod::Transfer,
                votes: 1 + view.rng.below(2) as u16,
                version: version + 1,
                continues: version,
                timeout_ns: MS + view.rng.below(800 * MS),
                code: Text(""),
                image: Text(""),
                previous_image: Text(""),
                may_lose: Text(""),
                schemas: &[],
            })),
            (2..7, Some(switch), _) => Some(export(
                switch.at,
                self.unanswered.front().map_or(switch.at, |input| switch.at.min(*input)),
            )),
            (7..12, _, Some(vote)) => {
                Some(Record::Converted(Converted { digest: view.rng.below(12).min(1), ..vote }))
            }
            (12, _, Some(Converted { request, .. })) => {
                Some(Record::Void(Void { request, reason: VoidReason::Cancelled, text: Text("") }))
            }
            (13, ..) => Some(match model.conversion.base_requests.last() {
                Some(request) if view.rng.coin() => export(*request, *request),
                _ => Record::ExportWanted(ExportWanted { purpose: ExportPurpose::Base, version }),
            }),
            _ => None,
        };
        if let Some(record) = record {
            let (replica, envelope) = (view.rng.below(2) as u32, record.encode().body);
            view.send(leader, 0, Asked::Control(Control::Record { service: SERVICE, replica, envelope }));
        }
        let count = if view.is_healed { 32 } else { view.rng.below(6) as usize };
        for (k, &cause) in (k + 1..).zip(self.unanswered.iter().take(count)) {
            let (schema_id, schema_version, payload) = (0, 0, Vec::new());
            let output = Asked::Output {
                basis: None,
                service: SERVICE,
                epoch,
                k,
                cause,
                schema_id,
                schema_version,
                payload,
                replica: 1,
            };
            view.send(leader, 0, output);
        }
        5 * MS + view.rng.below(20 * MS)
    }

    fn reply(&mut self, _: u64, _: Reply, _: &mut View<'_>) {}

    fn is_done(&self, log: &Committed) -> bool {
        !self.is_switching
            && self.unanswered.front().is_none_or(|input| input.0 + IN_FLIGHT_BYTES >= log.end().0)
    }

    fn describe(&self) -> String {
        format!("converting: switching {}, {} inputs unanswered", self.is_switching, self.unanswered.len())
    }
}
