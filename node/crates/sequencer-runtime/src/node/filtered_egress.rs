//! Filtered subscriptions: feeds the log to the [`Dispatcher`](sequencer_protocol::Dispatcher), and its messages to the connections. A subscriber's slot is the
//! index of its connection. Lagging subscribers get pieces of segments like all others, from `egress`.

use sequencer_core::Core;
use sequencer_protocol::{EndReason, FilteredRequest, Shows, Tell, encode_tell};
use sequencer_sockets::{Network, Stream};
use sequencer_wire::{FrameFields, FrameKind, Position};

use crate::node::connections::{ClientLink, Link, Links, Stage};
use crate::node::egress::{self, Egress, Subscription};

impl Egress {
    /// Begins a filtered subscription, or tells the client why it cannot.
    pub(crate) fn subscribe_filtered(
        &mut self,
        mut request: FilteredRequest<'_>,
        (index, tag): (usize, u32),
        link: &mut Link<impl Stream>,
        client: &mut ClientLink,
        core: &Core,
    ) {
        let may = client.filter();
        // The positions of another identity's messages are hidden too. The client then filters the frames that it may read.
        if let (Some(may), Some(session)) = (&may, request.filter().session())
            && !core.ledger().session_name_and_class(session).is_some_and(|it| may.owns_session(it))
        {
            return egress::subscribe(request.from, tag, link, client, core);
        }
        let Some(from) = egress::check_start(request.from, tag, link, client, core) else { return };
        (request.from, request.start) = (from, request.start.clamp(core.log_start(), from));
        let shows = may.map(|may| Box::new(move |fields: &_| may.shows(fields)) as Shows);
        self.filters.add(index, tag, &request, shows, |at| core.terms().term_before(at));
        for (source_id, service) in core.ledger().services() {
            let last_output = FrameFields {
                kind: FrameKind::Output,
                flags: 0,
                source_id,
                source_sequence: service.last_k,
                timestamp_ns: 0,
                // All outputs of earlier epochs have causes before the current one.
                cause: service.last_cause.max(service.current.at),
                schema_id: 0,
                schema_version: 0,
                epoch: service.current.epoch,
            };
            self.filters.introduce(index, &last_output);
        }
        let mut subscription = Subscription::new(tag, request.start, core.readable_end());
        subscription.is_filtered = true;
        client.subscription = Some(subscription);
    }

    /// Sends what the filters select from the new frames; returns true when a subscriber has more to get at once.
    pub(super) fn serve_filtered<N: Network>(
        &mut self,
        core: &Core,
        links: &mut Links<N>,
        now_ns: u64,
    ) -> bool {
        let (readable, buffered) = (core.readable_end(), core.buffered_from());
        // Each slice is the rest of one block, so it holds complete frames.
        let next_frames =
            |at: Position| (at < readable).then(|| core.log_bytes(at, readable).next()).flatten();
        match self.filters.group_position() {
            Some(at) if (buffered..=readable).contains(&at) => {
                while let Some(frames) = self.filters.group_position().and_then(next_frames) {
                    self.filters.feed_group(frames);
                }
            }
            _ => self.filters.dissolve_group(),
        }
        let mut wants_more = false;
        self.filtered = 0;
        for index in self.filters.slots() {
            let found = links.get(index).and_then(|link| Some((filtered_subscription(link)?, link)));
            let Some((mut subscription, link)) = found else {
                self.filters.remove(index);
                continue;
            };
            self.filtered += 1;
            let mut outcome = Ok(());
            if let Some(at) = self.filters.own_position(index) {
                subscription.is_live &= at >= buffered;
                if let Some(frames) = subscription.is_live.then(|| next_frames(at)).flatten() {
                    outcome = self.filters.feed(index, frames);
                }
                self.filters.join(index, readable, core.terms().term_before(readable));
            }
            let own = self.filters.own_position(index);
            subscription.at = own.unwrap_or(readable);
            subscription.is_live |= own.is_none();
            if outcome.is_err() {
                let ended = Tell::Ended { reason: EndReason::NoSuchPosition, position: subscription.at };
                encode_tell(link.tail(), subscription.tag, &ended);
            } else if !link.is_blocked() {
                let before = link.output_bytes();
                self.filters.flush(index, readable, now_ns, link.tail());
                self.frames_bytes += (link.output_bytes() - before) as u64;
                wants_more |= subscription.is_live && subscription.at < readable;
            }
            if let Stage::Client(client) = &mut link.stage {
                client.subscription = outcome.is_ok().then_some(subscription);
            }
        }
        wants_more
    }
}

/// Whether the connection still has its filtered subscription, and accepts output.
pub(super) fn is_ready(link: &Link<impl Stream>) -> bool {
    filtered_subscription(link).is_some() && !link.is_blocked()
}

fn filtered_subscription<T>(link: &Link<T>) -> Option<Subscription> {
    let Stage::Client(client) = &link.stage else { return None };
    client.subscription.filter(|subscription| subscription.is_filtered)
}
