//! Role groups: the holder of each role over time, according to the log and to the actions of the gateways.

use std::collections::BTreeMap;

use sequencer_wire::{CloseReason, Frame, Position, RoleGranted};

use super::sessions::Sessions;
use crate::checker::Verdict;

/// A role without a holder.
#[derive(Debug, Clone, Copy)]
struct Vacancy {
    /// Timestamp of the frame that took the role away.
    since_ns: u64,
    /// Time for which the role rests: the timeout of the last holder's session. It is 0 if the holder closed that session, or was silent for the whole
    /// timeout.
    rest_ns: u64,
    /// Set if the process that held the role has opened its session again: session, epoch, and position of the next frame. That frame may return the role to
    /// the session.
    back: Option<(u32, u32, Position)>,
}

#[derive(Debug, Clone, Default)]
struct Group {
    /// Session of each grant, by role epoch; the last one is the newest.
    grants: BTreeMap<u32, u32>,
    holder: Option<u32>,
    /// `None` before the first grant.
    vacancy: Option<Vacancy>,
}

impl Group {
    fn epoch(&self) -> u32 {
        self.grants.last_key_value().map_or(0, |(epoch, _)| *epoch)
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Roles {
    groups: BTreeMap<u32, Group>,
    /// Timestamp of the newest leader's first frame.
    led_ns: u64,
}

impl Roles {
    /// Session that holds the role of a group, and the epoch of that role.
    pub(super) fn holder(&self, group: u32) -> Option<(u32, u32)> {
        let group = self.groups.get(&group)?;
        Some((group.holder?, group.epoch()))
    }

    pub(super) fn on_new_term(&mut self, frame: &Frame<'_>) {
        self.led_ns = frame.fields.timestamp_ns;
    }

    /// Handles a frame that closes its session for `reason`, or opens it again; `(group, timeout_ns)` are the session's previous values.
    pub(super) fn on_gone(
        &mut self,
        frame: &Frame<'_>,
        reason: Option<CloseReason>,
        (group, timeout_ns): (u32, u64),
    ) {
        let holder = Some(frame.fields.source_id);
        if let Some(group) = self.groups.get_mut(&group).filter(|group| group.holder == holder) {
            group.holder = None;
            let has_stopped = matches!(reason, Some(CloseReason::Closed | CloseReason::Expired));
            let rest_ns = if has_stopped { 0 } else { timeout_ns };
            // Only the process that held the previous epoch can name it, because only that process was notified of it.
            let fields = &frame.fields;
            let is_same =
                reason.is_none() && fields.epoch > 1 && fields.source_sequence + 1 == u64::from(fields.epoch);
            let back = is_same.then_some((fields.source_id, fields.epoch, frame.end()));
            group.vacancy = Some(Vacancy { since_ns: fields.timestamp_ns, rest_ns, back });
        }
    }

    pub(super) fn on_grant(
        &mut self,
        frame: &Frame<'_>,
        granted: &RoleGranted,
        sessions: &Sessions,
    ) -> Verdict {
        let (session, epoch, at) = (frame.fields.source_id, frame.fields.epoch, frame.at);
        let longest = sessions.longest_open(granted.group);
        let group = self.groups.entry(granted.group).or_default();
        if let Some(holder) = group.holder {
            return Err((
                "12. a role has one holder",
                format!(
                    "the role of group {} is granted to {session} at {at} while {holder} holds it",
                    granted.group
                ),
            ));
        }
        let is_back =
            group.vacancy.is_some_and(|vacancy| vacancy.back == Some((session, granted.session_epoch, at)));
        if longest != Some((session, granted.session_epoch)) && !is_back {
            return Err((
                "a vacant role is granted to the session that has been open longest",
                format!(
                    "the role of group {} is granted to {session} in its epoch {} at {at}, but {longest:?} has been open longest",
                    granted.group, granted.session_epoch
                ),
            ));
        }
        if epoch != group.epoch() + 1 {
            return Err((
                "role epochs increase by one",
                format!(
                    "the role of group {} changes from epoch {} to {epoch} at {at}",
                    granted.group,
                    group.epoch()
                ),
            ));
        }
        if let Some(vacancy) = group.vacancy.filter(|_| !is_back) {
            // Log time may jump when the leader changes, so the rest period restarts with each leader.
            let rested_ns = frame.fields.timestamp_ns.saturating_sub(vacancy.since_ns.max(self.led_ns));
            if rested_ns < vacancy.rest_ns {
                return Err((
                    "13. a role stays vacant while its last holder may be active",
                    format!(
                        "the role of group {} was vacant for {rested_ns} ns at {at}, {vacancy:?}",
                        granted.group
                    ),
                ));
            }
        }
        group.grants.insert(epoch, session);
        group.holder = Some(session);
        Ok(())
    }

    /// Checks a message of a session; group 0 means no group.
    pub(super) fn on_message(&self, frame: &Frame<'_>, group: u32) -> Verdict {
        if group == 0 {
            return Ok(());
        }
        let (session, epoch) = (frame.fields.source_id, frame.fields.epoch);
        let known = self.groups.get(&group);
        if known.is_some_and(|group| group.holder == Some(session) && group.epoch() == epoch) {
            return Ok(());
        }
        Err((
            "12. only the holder of a role sends messages",
            format!(
                "session {session} sends in role epoch {epoch} at {}, group {group} is {known:?}",
                frame.at
            ),
        ))
    }

    /// Checks an action of a gateway on the outside world. The gateway must hold the newest grant of the role: the previous holder has to stop by itself
    /// before the log grants the role again.
    pub(super) fn check_acting(&self, group: u32, session: u32, role_epoch: u32) -> Verdict {
        let known = self.groups.get(&group);
        let newest = known.and_then(|group| group.grants.last_key_value());
        if newest == Some((&role_epoch, &session)) {
            return Ok(());
        }
        Err((
            "two gateways are never active at once",
            format!(
                "{session} is active in role epoch {role_epoch} of group {group}, but the newest grant is {newest:?}"
            ),
        ))
    }
}
