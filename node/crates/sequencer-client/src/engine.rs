//! All decisions of the client, without sockets, clock or randomness: what to send on which connection, what a reply means, which node to try next. The
//! driver reports connections and messages to the engine, and carries out its decisions. `node_messages` handles the messages from the nodes.

use std::time::Duration;

use sequencer_protocol::{
    Ask, Command, FILTER_SCHEMAS_MAX, Filter, QUERY_ANSWER_BYTES_MAX, Query, QueryAnswer, Record, Serve,
};
use sequencer_wire::{ClusterVersion, LogEnd, PAYLOAD_BYTES_MAX, Position};

use crate::calls::{Calls, Expected, Reading};
use crate::chain::THROUGH_MAX;
use crate::commands::Commands;
use crate::connection_state::{ConnectionState, Plan};
use crate::error::{ClientError, Disconnect};
use crate::event::{Event, Purpose};
use crate::outputs::Outputs;
use crate::queries::Queries;
use crate::query_offers::Serving;
use crate::router::Router;
use crate::session::{Outgoing, Session, send};
use crate::settings::{OutputSettings, SessionSettings, SubscribeAt};
use crate::subscription::Subscription;

/// Purposes of both connections.
pub(crate) const PURPOSES: [Purpose; 2] = [Purpose::Leader, Purpose::Reader];

/// See the module's description.
pub(crate) struct Engine {
    addresses: Vec<String>,
    pub(crate) session: Option<Session>,
    /// Number of the next record while there is no session.
    next_number: u64,
    pub(crate) calls: Calls,
    pub(crate) commands: Commands,
    pub(crate) outputs: Option<Outputs>,
    pub(crate) queries: Queries,
    pub(crate) serving: Option<Serving>,
    /// The caller sends samples.
    is_sampling: bool,
    /// Service and data of a sample, until the next turn.
    sample: Option<(u32, String)>,
    /// Number with which the outputs were opened first; every offer names it.
    offering_replica: u32,
    pub(crate) subscription: Option<Subscription>,
    /// The leader still serves a subscription that the caller has ended.
    pub(crate) has_to_unsubscribe: bool,
    pub(crate) connections: [ConnectionState; 2],
    pub(crate) tags: u32,
    pub(crate) payload_bytes_max: usize,
}

impl Engine {
    /// `seed` determines the jitter of the connection attempts.
    pub(crate) fn new(addresses: Vec<String>, answer_timeout_ns: u64, seed: u64) -> Self {
        let connections = PURPOSES.map(|purpose| {
            ConnectionState::new(purpose, Router::new(addresses.clone(), purpose, seed), answer_timeout_ns)
        });
        Self {
            addresses,
            session: None,
            next_number: 1,
            calls: Calls::default(),
            commands: Commands::default(),
            outputs: None,
            queries: Queries::default(),
            serving: None,
            is_sampling: false,
            sample: None,
            offering_replica: 0,
            subscription: None,
            has_to_unsubscribe: false,
            connections,
            tags: 0,
            payload_bytes_max: PAYLOAD_BYTES_MAX,
        }
    }

    pub(crate) fn connection(&mut self, purpose: Purpose) -> &mut ConnectionState {
        &mut self.connections[purpose as usize]
    }

    pub(crate) fn session(&self) -> Option<&Session> {
        self.session.as_ref()
    }

    pub(crate) fn subscribed_to(&self) -> Option<Position> {
        self.subscription.as_ref()?.position
    }

    // Requests of the caller.

    pub(crate) fn open_session(&mut self, settings: SessionSettings) -> Result<(), ClientError> {
        settings.validate()?;
        if let Some(session) = &self.session {
            if session.is_alive() {
                return Err(ClientError::SessionOpen { name: session.settings.name.clone() });
            }
            self.next_number = session.window.next();
        }
        self.end_reading();
        let mut session = Session::new(settings, self.next_number);
        if self.connection(Purpose::Leader).is_leader_here() {
            session.leader_here();
        }
        self.session = Some(session);
        Ok(())
    }

    #[inline]
    pub(crate) fn publish(&mut self, record: &Record<'_>, service: u32) -> Result<u64, ClientError> {
        let Some(session) = &mut self.session else { return Err(ClientError::NoSession) };
        session.publish(record, service, self.payload_bytes_max)
    }

    pub(crate) fn call(
        &mut self,
        record: &Record<'_>,
        is_query: bool,
        expected: Expected,
        now_ns: u64,
    ) -> Result<u64, ClientError> {
        if self.is_caller_subscribed() {
            return Err(ClientError::Subscribed);
        }
        if expected.through.len() > THROUGH_MAX {
            let (found, most) = (expected.through.len() as u64, THROUGH_MAX as u64);
            return Err(ClientError::Setting {
                field: "the number of services in `through`",
                found,
                least: 0,
                most,
            });
        }
        let number = self.publish(record, if is_query { expected.service } else { 0 })?;
        self.calls.push(number, expected, now_ns);
        Ok(number)
    }

    pub(crate) fn set_role(&mut self, role_epoch: u32) -> Result<(), ClientError> {
        match &mut self.session {
            Some(session) if session.is_alive() => {
                session.wanted_role = role_epoch;
                Ok(())
            }
            _ => Err(ClientError::NoSession),
        }
    }

    pub(crate) fn close_session(&mut self) -> Result<(), ClientError> {
        match &mut self.session {
            Some(session) if session.is_alive() => {
                session.is_closing = true;
                Ok(())
            }
            _ => Err(ClientError::NoSession),
        }
    }

    pub(crate) fn command(&mut self, command: Command<'_>) -> Result<u32, ClientError> {
        if command.body.len() > PAYLOAD_BYTES_MAX {
            let (bytes, limit_bytes) = (command.body.len(), PAYLOAD_BYTES_MAX);
            return Err(ClientError::TooLarge { bytes, limit_bytes });
        }
        Ok(self.commands.push(command, &mut self.tags))
    }

    pub(crate) fn open_outputs(&mut self, settings: OutputSettings) -> Result<(), ClientError> {
        settings.validate()?;
        // A replica that finishes the epoch of another version changes only its number, and the leader keeps its offer.
        if self.outputs.as_ref().is_none_or(|before| before.settings.service != settings.service) {
            (self.serving, self.offering_replica) = (None, settings.replica);
        }
        self.outputs = Some(Outputs::new(settings));
        Ok(())
    }

    pub(crate) fn query(
        &mut self,
        query: &Query<'_>,
        timeout: Duration,
        now_ns: u64,
    ) -> Result<u32, ClientError> {
        self.queries.push(query, timeout, now_ns, &mut self.tags)
    }

    pub(crate) fn open_queries(&mut self, version: u64, metrics_port: u16) -> Result<(), ClientError> {
        let Some(outputs) = &self.outputs else { return Err(ClientError::NoOutputs) };
        let (service, replica) = (outputs.settings.service, self.offering_replica);
        let serve = Serve { service, replica, version, is_open: true, metrics_port };
        self.serving = Some(Serving::new(serve, self.serving.take()));
        Ok(())
    }

    pub(crate) fn close_queries(&mut self) {
        self.serving.iter_mut().for_each(Serving::close);
    }

    pub(crate) fn send_sample(&mut self, service: u32, data: &str) {
        (self.is_sampling, self.sample) = (true, Some((service, data.into())));
    }

    pub(crate) fn answer_query(&mut self, answer: QueryAnswer<'_>) -> Result<(), ClientError> {
        let bytes = answer.content.payload.len();
        if bytes > QUERY_ANSWER_BYTES_MAX {
            return Err(ClientError::TooLarge { bytes, limit_bytes: QUERY_ANSWER_BYTES_MAX });
        }
        if let Some(serving) = &mut self.serving {
            serving.answer(answer);
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn send_output(
        &mut self,
        epoch: u32,
        k: u64,
        record: &Record<'_>,
        basis: Option<LogEnd>,
    ) -> Result<bool, ClientError> {
        let Some(outputs) = &mut self.outputs else { return Err(ClientError::NoOutputs) };
        outputs.push(epoch, k, record, basis, self.payload_bytes_max)
    }

    pub(crate) fn end_outputs(&mut self, epoch: u32, k: u64, at: Position) -> Result<bool, ClientError> {
        self.outputs.as_mut().map(|outputs| outputs.push_end(epoch, k, at)).ok_or(ClientError::NoOutputs)
    }

    pub(crate) fn output_room(&self) -> usize {
        self.outputs.as_ref().map_or(0, Outputs::room)
    }

    pub(crate) fn rewind_outputs(&mut self) {
        if let Some(outputs) = &mut self.outputs {
            outputs.rewind(&mut self.tags);
        }
    }

    pub(crate) fn subscribe(&mut self, from: Option<Position>, at: SubscribeAt, verifies: bool) {
        self.unsubscribe();
        let addresses = match &at {
            SubscribeAt::Address(address) => vec![address.clone()],
            SubscribeAt::Any | SubscribeAt::Leader | SubscribeAt::Near(_) => self.addresses.clone(),
        };
        let reader = self.connection(Purpose::Reader);
        if !addresses.contains(&reader.address) {
            reader.leave(Disconnect::Unneeded);
        }
        reader.router.replace(addresses);
        reader.router.prefer(if let SubscribeAt::Near(host) = &at { Some(host) } else { None });
        self.subscription = Some(Subscription::new(from, at, verifies));
    }

    pub(crate) fn subscribe_filtered(
        &mut self,
        from: Option<Position>,
        at: SubscribeAt,
        filter: Filter,
    ) -> Result<(), ClientError> {
        let (field, found, most) = match &filter {
            Filter::Schemas(ids) => ("the number of schemas", ids.len() as u64, FILTER_SCHEMAS_MAX as u64),
            Filter::Session(id) | Filter::SessionEarly(id) => {
                ("the session", u64::from(*id), u64::from(u32::MAX))
            }
        };
        if !(1..=most).contains(&found) {
            return Err(ClientError::Setting { field, found, least: 1, most });
        }
        self.subscribe(from, at, true);
        self.subscription.iter_mut().for_each(|held| held.set_filter(filter.clone()));
        Ok(())
    }

    pub(crate) fn forget_before(&mut self, position: Position) {
        if let Some(selector) = self.subscription.as_mut().and_then(|held| held.selector.as_mut()) {
            selector.forget_before(position);
        }
    }

    pub(crate) fn unsubscribe(&mut self) {
        self.calls.on_unsubscribed();
        if let Some(subscription) = self.subscription.take() {
            // A reader's connection is closed instead, unless it continues with a new subscription, which replaces this one.
            self.has_to_unsubscribe |=
                subscription.tag.is_some() && subscription.purpose() == Purpose::Leader;
        }
    }

    // Calls of the driver.

    fn is_needed(&self, purpose: Purpose) -> bool {
        let is_subscribed = self.subscription.as_ref().is_some_and(|held| held.purpose() == purpose);
        let has_session = self.session.as_ref().is_some_and(Session::is_alive);
        let has_to_lead = has_session || self.is_silent() || !self.commands.is_empty();
        is_subscribed || (purpose == Purpose::Leader && has_to_lead)
    }

    /// Whether the client pings the node from time to time, because nothing else would show that the node is gone.
    fn is_pinged(&self, purpose: Purpose) -> bool {
        let is_subscribed = self.subscription.as_ref().is_some_and(|held| held.purpose() == purpose);
        is_subscribed || (purpose == Purpose::Leader && self.is_silent())
    }

    /// Whether the client needs the leader for something that gets no prompt reply.
    fn is_silent(&self) -> bool {
        self.outputs.is_some() || self.is_sampling || !self.queries.is_empty()
    }

    /// Returns the next action for a connection. A returned [`Plan::Dial`] counts as started.
    pub(crate) fn plan(&mut self, purpose: Purpose, now_ns: u64) -> Plan {
        let is_needed = self.is_needed(purpose);
        let reader = &mut self.connections[Purpose::Reader as usize];
        if self.addresses.len() > 1
            && self.subscription.as_mut().is_some_and(|held| held.moves_on(&reader.address, now_ns))
        {
            reader.leave(Disconnect::Crowded);
        }
        self.connection(purpose).plan(is_needed, now_ns)
    }

    /// Starts the handshake; the socket is connected.
    pub(crate) fn greeting(&mut self, purpose: Purpose, now_ns: u64) {
        self.connection(purpose).greeting(now_ns);
    }

    fn is_caller_subscribed(&self) -> bool {
        self.subscription.is_some() && !self.calls.is_reading()
    }

    /// Ends the subscription if it belongs to the calls. They begin another one when they need it.
    pub(crate) fn end_reading(&mut self) {
        if self.calls.is_reading() {
            self.unsubscribe();
        }
    }

    /// The next change of the calls' subscription, and when it is due.
    fn next_reading(&self) -> Option<(Reading, u64)> {
        let is_possible =
            self.connections[Purpose::Leader as usize].is_leader_here() && !self.is_caller_subscribed();
        self.calls.next_reading(self.session.as_ref().filter(|_| is_possible)?)
    }

    /// Begins, narrows or ends the subscription of the calls.
    fn read_for_calls(&mut self, now_ns: u64) {
        match self.next_reading().filter(|(_, due_ns)| *due_ns <= now_ns) {
            Some((Reading::Begin(from), _)) => {
                let &Session { id, opening, sent_end, .. } = self.session().expect("calls have a session");
                self.subscribe_filtered(from, SubscribeAt::Leader, self.calls.filter(id))
                    .expect("an open session has an id");
                if let Some(from) = from
                    && let Some(selector) = self.subscription.as_mut().and_then(|held| held.selector.as_mut())
                {
                    selector.resume(self.calls.chains_before(from));
                }
                self.calls.on_subscribed(from, opening, sent_end);
            }
            Some((Reading::End, _)) => self.unsubscribe(),
            None if self.calls.is_reading() && !self.calls.is_searching() => {
                self.forget_before(self.calls.wanted_from())
            }
            None => {}
        }
    }

    /// Appends all requests that are due on a connection, except batches.
    pub(crate) fn ask(
        &mut self,
        purpose: Purpose,
        now_ns: u64,
        into: &mut Vec<u8>,
        on_event: &mut dyn FnMut(Event<'_>),
    ) {
        if purpose == Purpose::Leader {
            self.read_for_calls(now_ns);
        }
        let is_pinged = self.is_pinged(purpose);
        let sample = self.sample.take_if(|_| purpose == Purpose::Leader);
        let Self {
            session,
            commands,
            outputs,
            queries,
            serving,
            subscription,
            has_to_unsubscribe,
            connections,
            tags,
            ..
        } = self;
        let connection = &mut connections[purpose as usize];
        if !connection.is_up() {
            return;
        }
        if purpose == Purpose::Leader && connection.is_leader_here() {
            if let Some(session) = session {
                session.settle_role(on_event);
                session.ask(into, tags, now_ns);
            }
            commands.ask(into);
            if let Some(outputs) = outputs {
                outputs.begin(connection.term(), tags, on_event);
            }
            if let Some(serving) = serving {
                serving.begin(into, tags, connection.supported);
            }
            queries.ask(into, now_ns);
            if let Some((service, data)) = sample.filter(|_| connection.supported >= ClusterVersion::STORES) {
                send(into, tags, &Ask::Sample { service, data: &data });
            }
        }
        if purpose == Purpose::Leader && std::mem::take(has_to_unsubscribe) {
            send(into, tags, &Ask::Unsubscribe);
        }
        if let Some(subscription) = subscription.as_mut().filter(|held| held.purpose() == purpose)
            && (purpose == Purpose::Reader || connection.is_leader_here())
        {
            subscription.ask(into, tags, connection.supported, now_ns);
        }
        if is_pinged && now_ns >= connection.ping_due_ns() {
            // No session has this id. Every node replies that it does not lead, or that it knows no such session.
            connection.ping_tag = Some(send(into, tags, &Ask::KeepAlive { session: 0, epoch: 0 }));
        }
    }

    /// Next batch for the leader.
    #[inline]
    pub(crate) fn next_batch(&mut self, now_ns: u64) -> Option<Outgoing<'_>> {
        let Self { session, connections, tags, .. } = self;
        if !connections[Purpose::Leader as usize].is_leader_here() {
            return None;
        }
        session.as_mut()?.next_batch(tags, now_ns)
    }

    /// Next message with outputs for the leader; it counts as sent.
    #[inline]
    pub(crate) fn next_outputs(&mut self) -> Option<&[u8]> {
        let Self { outputs, connections, .. } = self;
        if !connections[Purpose::Leader as usize].is_leader_here() {
            return None;
        }
        outputs.as_mut()?.next_message()
    }

    /// Next query answer of the replica for the leader; it counts as sent.
    pub(crate) fn next_answer(&mut self) -> Option<&[u8]> {
        let Self { serving, connections, .. } = self;
        if !connections[Purpose::Leader as usize].is_leader_here() {
            return None;
        }
        serving.as_mut()?.next_message()
    }

    /// Ends the queries and calls that can no longer get an answer.
    pub(crate) fn expire(&mut self, now_ns: u64, on_event: &mut dyn FnMut(Event<'_>)) {
        self.queries.expire(now_ns, on_event);
        if let Some(session) = &self.session {
            self.calls.expire(session, now_ns, on_event);
        }
    }

    /// Ends a turn, after everything that is due was sent. The reply timeout of nodes that owe a reply starts here.
    pub(crate) fn end_turn(&mut self, now_ns: u64) {
        let is_owed =
            self.commands.is_waiting() || self.session.as_ref().is_some_and(|session| session.is_waiting());
        for purpose in PURPOSES {
            let connection = self.connection(purpose);
            let is_owed = connection.ping_tag.is_some() || (purpose == Purpose::Leader && is_owed);
            connection.note_owed(is_owed, now_ns);
        }
    }

    /// Next deadline of the client, in ns.
    pub(crate) fn due_ns(&self, now_ns: u64) -> u64 {
        let mut due = u64::MAX;
        for (purpose, connection) in PURPOSES.into_iter().zip(&self.connections) {
            due = due.min(connection.due_ns(self.is_needed(purpose)));
            if self.is_pinged(purpose) && connection.is_up() {
                due = due.min(connection.ping_due_ns());
            }
            if let Some(held) = self.subscription.as_ref().filter(|held| held.purpose() == purpose)
                && connection.is_up()
            {
                let may_ask = purpose == Purpose::Reader || connection.is_leader_here();
                if held.tag.is_none() && may_ask {
                    due = due.min(held.ask_ns);
                }
            }
        }
        let is_leader_here = self.connections[Purpose::Leader as usize].is_leader_here();
        due = due.min(self.queries.due_ns(is_leader_here));
        let Some(session) = &self.session else { return due };
        due = due.min(self.calls.due_ns()).min(self.next_reading().map_or(u64::MAX, |(_, due_ns)| due_ns));
        if is_leader_here { due.min(session.due_ns(now_ns)) } else { due }
    }
}
