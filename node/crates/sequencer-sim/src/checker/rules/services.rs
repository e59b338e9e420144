//! Services: outputs in order, once, and in the correct epoch; reports of replicas, and snapshots.

use std::collections::{BTreeMap, BTreeSet};

use sequencer_wire::{Body, Expectation, Frame, Position, Record, Service, SnapshotStep};

use super::conversion::Conversion;
use super::switches::Switches;
use crate::checker::Verdict;

/// Bit of a registration's hold: the replicas also read log that is only in the archive. The checker has its own number on purpose, so that it
/// notices if `sequencer-wire` changes it.
const READS_ARCHIVE: u64 = 1 << 63;

/// Part of the log that a service needs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Need {
    pub(super) service: u32,
    /// Position of the base, or else of the registration.
    pub(super) from: Position,
    pub(super) reads_archive: bool,
}

/// One output: epoch, output sequence, cause, hash of the payload, and whether it ends the epoch.
pub(crate) type Listed = (u32, u64, Position, u64, bool);

/// State of one service according to the log.
#[derive(Debug, Clone)]
pub(crate) struct ServiceModel {
    /// First position that the state depends on: the registration, the announcement, or the beginning of the log.
    pub(crate) registered_at: Position,
    /// End of the announcement, if the service had one.
    pub(crate) announced_at: Option<Position>,
    pub(crate) conversion: Conversion,
    switches: Switches,
    outputs: Vec<Listed>,
    /// Last output sequence of the current epoch, and cause of the last output.
    last_k: u64,
    last_cause: Position,
    /// Applied position and output sequence of the newest progress report in each epoch.
    progress: BTreeMap<u32, (Position, u64)>,
    /// Epoch and replica of each divergence report.
    reports: BTreeMap<(u32, u32), Position>,
    skips: BTreeSet<Position>,
    /// Position of the last verified snapshot, which releases nothing.
    verified: Position,
    hold_bytes_max: u64,
}

impl ServiceModel {
    /// Highest epoch that was ever announced.
    pub(crate) fn newest_epoch(&self) -> u32 {
        self.switches.newest()
    }

    /// The current epoch, and the sequence of its last output.
    pub(crate) fn last_output(&self) -> (u32, u64) {
        (self.switches.current().number, self.last_k)
    }

    /// Version of the newest epoch that was not cancelled.
    pub(crate) fn newest_version(&self) -> u64 {
        self.switches.waiting().last().map_or(self.switches.current().version, |epoch| epoch.version)
    }

    /// Epochs that wait for the end of the current one, with their start positions.
    pub(crate) fn pending(&self) -> Vec<(u32, Position)> {
        self.switches.waiting().iter().map(|epoch| (epoch.number, epoch.from)).collect()
    }

    /// Whether the service holds nothing of the log, by its registration or because it was deleted.
    pub(crate) fn holds_nothing(&self) -> bool {
        self.hold_bytes_max == 0
    }

    /// Whether the replicas also read log that is only in the archive.
    pub(crate) fn reads_archive(&self) -> bool {
        self.hold_bytes_max & READS_ARCHIVE != 0
    }

    pub(super) fn is_skipped(&self, position: Position) -> bool {
        self.skips.contains(&position)
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Services {
    models: BTreeMap<u32, ServiceModel>,
    /// Start of every frame, in order, including the one that is being checked.
    starts: Vec<Position>,
    /// For each service that is only announced: the first position that it needs, and the end of the announcement.
    expected: BTreeMap<u32, (Position, Position)>,
}

impl Services {
    /// Notes the position of the next frame to check.
    pub(super) fn at_frame(&mut self, at: Position) {
        self.starts.push(at);
    }

    pub(super) fn get(&self, id: u32) -> Option<&ServiceModel> {
        self.models.get(&id)
    }

    pub(super) fn check_known(&self, id: u32, frame: &Frame<'_>) -> Verdict {
        if self.models.contains_key(&id) {
            return Ok(());
        }
        Err(("services are registered first", format!("{id} at {} is not registered", frame.at)))
    }

    /// The log that services need, each from its base or its registration on, whatever snapshots it has. Only services registered with a hold of 0 need nothing.
    pub(super) fn needs(&self) -> Vec<Need> {
        let holders = self.models.iter().filter(|(_, model)| !model.holds_nothing());
        let need = |(id, model): (&u32, &ServiceModel)| Need {
            service: *id,
            from: model.conversion.base.unwrap_or(model.registered_at),
            reads_archive: model.reads_archive(),
        };
        let expected = self.expected.iter().map(|(id, (from, _))| Need {
            service: *id,
            from: *from,
            reads_archive: false,
        });
        holders.map(need).chain(expected).collect()
    }

    pub(super) fn is_expected(&self, id: u32) -> bool {
        self.expected.contains_key(&id)
    }

    /// Checks an announcement. `floor` is the trim floor.
    pub(super) fn on_expectation(
        &mut self,
        frame: &Frame<'_>,
        expectation: &Expectation<'_>,
        floor: Position,
    ) -> Verdict {
        let from = if expectation.has_history == 0 { frame.at } else { Position(0) };
        if from.max(expectation.stored_to) < floor {
            return Err((
                "a service starts only where the log can be read",
                format!("{expectation:?} at {}", frame.at),
            ));
        }
        for (id, _) in expectation.services().filter(|(id, _)| !self.models.contains_key(id)) {
            let known = self.expected.entry(id).or_insert((from, frame.end()));
            known.0 = known.0.min(from);
        }
        Ok(())
    }

    pub(super) fn on_withdrawal(&mut self, id: u32) {
        self.expected.remove(&id);
    }

    fn on_registration(&mut self, frame: &Frame<'_>, service: &Service<'_>) -> Verdict {
        let (fields, at) = (frame.fields, frame.at);
        let expected = self.expected.remove(&fields.source_id);
        if (Position(fields.source_sequence), fields.cause) != expected.unwrap_or_default() {
            let details = format!("{fields:?} at {at}, after the announcement {expected:?}");
            return Err(("a first registration names the start that was announced", details));
        }
        let model = self.models.entry(fields.source_id).or_insert_with(|| match expected {
            None => ServiceModel::new(service.version, at),
            Some((from, start)) => ServiceModel {
                registered_at: from,
                announced_at: Some(start),
                ..ServiceModel::new(service.version, start)
            },
        });
        model.hold_bytes_max = service.hold_bytes_max;
        Ok(())
    }

    fn is_frame_before(&self, position: Position, at: Position) -> bool {
        position < at && self.starts.binary_search(&position).is_ok()
    }

    pub(super) fn on_output(&mut self, frame: &Frame<'_>, payload: &[u8]) -> Verdict {
        self.check_known(frame.fields.source_id, frame)?;
        let fields = frame.fields;
        if !self.is_frame_before(fields.cause, frame.at) {
            return Err((
                "8. the cause of an output is an earlier frame",
                format!("service {} at {} answers {}", fields.source_id, frame.at, fields.cause),
            ));
        }
        let Some(model) = self.models.get_mut(&fields.source_id) else { return Ok(()) };
        model.check_next(frame)?;
        model.conversion.on_output(frame)?;
        let due = model.switches.answers(fields.cause)?;
        if due.number != fields.epoch {
            return Err((
                "10. each cause is answered by its own epoch",
                format!(
                    "epoch {} answers {} at {}, instead of epoch {due:?}",
                    fields.epoch, fields.cause, frame.at
                ),
            ));
        }
        model.note(frame, hash(payload), false);
        Ok(())
    }

    pub(super) fn on_record(&mut self, frame: &Frame<'_>, record: &Record<'_>) -> Verdict {
        self.check_known(frame.fields.source_id, frame)?;
        let Some(model) = self.models.get_mut(&frame.fields.source_id) else { return Ok(()) };
        model.conversion.on_record(
            record,
            frame.at,
            &mut model.switches,
            (model.last_k, model.last_cause),
        )?;
        if let Record::Converted(_) = record {
            model.last_k = 0;
        }
        Ok(())
    }

    fn on_end(&mut self, frame: &Frame<'_>) -> Verdict {
        let Some(model) = self.models.get_mut(&frame.fields.source_id) else { return Ok(()) };
        model.check_next(frame)?;
        model.switches.end(frame.fields.cause)?;
        model.note(frame, hash(&[]), true);
        model.last_k = 0;
        Ok(())
    }

    /// Checks all frames of services except outputs and queries.
    pub(super) fn on_frame(&mut self, frame: &Frame<'_>, body: &Body<'_>) -> Verdict {
        let fields = frame.fields;
        let (id, epoch, at) = (fields.source_id, fields.epoch, frame.at);
        if let Body::Service(service) = body {
            return self.on_registration(frame, service);
        }
        self.check_known(id, frame)?;
        let names_frame = self.is_frame_before(fields.cause, at);
        let Some(model) = self.models.get_mut(&id) else { return Ok(()) };
        match body {
            Body::OutputEnd => self.on_end(frame),
            Body::Promote(promote) => model.switches.promote(epoch, promote.version, promote.at, at),
            Body::Rollback(rollback) => model.switches.rollback(epoch, rollback.at, at),
            Body::Cancel => model.switches.cancel(epoch, at),
            Body::Progress(_) => model.on_progress(frame),
            Body::Divergence(report) => model.on_report(frame, report.replica),
            Body::Skip if !names_frame => {
                Err(("a skip names an earlier frame", format!("service {id} at {at} skips {}", fields.cause)))
            }
            Body::Skip => {
                model.skips.insert(fields.cause);
                Ok(())
            }
            Body::SnapshotMarker(marker) if marker.what == SnapshotStep::Verified => {
                if marker.position <= model.verified || marker.position > at {
                    return Err((
                        "positions of verified snapshots increase",
                        format!("service {id} at {at}: {} after {}", marker.position, model.verified),
                    ));
                }
                model.verified = marker.position;
                Ok(())
            }
            Body::SnapshotMarker(_) => Ok(()),
            other => Err(("every kind is checked", format!("service {id} at {at}: {other:?}"))),
        }
    }

    pub(super) fn check_outputs(&self, id: u32, expected: &[Listed], in_flight_from: Position) -> Verdict {
        let found: &[Listed] = self.models.get(&id).map_or(&[], |model| &model.outputs);
        let rule = "11. every output is in the log, once";
        for (index, wanted) in expected.iter().enumerate() {
            match found.get(index) {
                Some(actual) if actual == wanted => {}
                None if wanted.2 >= in_flight_from => return Ok(()),
                actual => {
                    let detail = format!("service {id} has {actual:?} as number {index}, not {wanted:?}");
                    return Err((rule, detail));
                }
            }
        }
        match found.get(expected.len()) {
            None => Ok(()),
            Some(extra) => Err((rule, format!("service {id} has the additional output {extra:?}"))),
        }
    }
}

impl ServiceModel {
    fn new(version: u64, at: Position) -> Self {
        Self {
            registered_at: at,
            announced_at: None,
            conversion: Conversion::default(),
            switches: Switches::new(version, at),
            outputs: Vec::new(),
            last_k: 0,
            last_cause: at,
            progress: BTreeMap::new(),
            reports: BTreeMap::new(),
            skips: BTreeSet::new(),
            verified: at,
            hold_bytes_max: 0,
        }
    }

    /// Checks that an output, or the end of an epoch, is the next one.
    fn check_next(&self, frame: &Frame<'_>) -> Verdict {
        let fields = frame.fields;
        let (id, epoch, current) = (fields.source_id, fields.epoch, self.switches.current());
        if epoch != current.number {
            return Err((
                "10. an epoch begins after the end of the previous one",
                format!("service {id} answers in epoch {epoch} at {} during {current:?}", frame.at),
            ));
        }
        let expected = self.last_k + 1;
        if fields.source_sequence != expected {
            return Err((
                "8. outputs have no gap and no repeat",
                format!("service {id} has {} at {} instead of {expected}", fields.source_sequence, frame.at),
            ));
        }
        if fields.cause < self.last_cause || fields.cause >= frame.at {
            return Err((
                "8. causes never decrease",
                format!("service {id} answers {} at {} after {}", fields.cause, frame.at, self.last_cause),
            ));
        }
        Ok(())
    }

    fn note(&mut self, frame: &Frame<'_>, hash: u64, is_end: bool) {
        let fields = frame.fields;
        self.last_k = fields.source_sequence;
        self.last_cause = fields.cause;
        self.outputs.push((fields.epoch, fields.source_sequence, fields.cause, hash, is_end));
    }

    fn on_progress(&mut self, frame: &Frame<'_>) -> Verdict {
        let fields = frame.fields;
        let (epoch, applied, k) = (fields.epoch, fields.cause, fields.source_sequence);
        let current = self.switches.current();
        let before = self.progress.get(&epoch);
        let is_further = before.is_none_or(|(last, last_k)| applied > *last && k >= *last_k);
        if epoch != current.number || !is_further || applied > frame.at {
            return Err((
                "progress increases",
                format!(
                    "service {} at {} is at {applied} with k {k} in epoch {epoch}, after {before:?}, {current:?}",
                    fields.source_id, frame.at
                ),
            ));
        }
        self.progress.insert(epoch, (applied, k));
        Ok(())
    }

    fn on_report(&mut self, frame: &Frame<'_>, replica: u32) -> Verdict {
        let (id, epoch) = (frame.fields.source_id, frame.fields.epoch);
        if epoch == 0 || epoch > self.switches.newest() {
            return Err((
                "a replica reports only on existing epochs",
                format!("replica {replica} of service {id} on {epoch} at {}", frame.at),
            ));
        }
        let cause = frame.fields.cause;
        if self.reports.insert((epoch, replica), cause).is_some_and(|before| cause <= before) {
            return Err((
                "a replica reports each difference once",
                format!("replica {replica} of service {id} on {epoch} again at {}", frame.at),
            ));
        }
        Ok(())
    }
}

/// FNV-1a.
pub(crate) fn hash(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}
