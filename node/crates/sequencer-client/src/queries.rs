//! Queries outside of the log, until they are answered, refused permanently, or timed out.
//!
//! 1. A query is sent to the leader as soon as there is one, with its remaining time. The leader has a bounded number of queries at a time.
//! 2. When the leader changes or refuses temporarily, the query is sent again. Queries change nothing, so this is idempotent.
//! 3. Each query is reported exactly once: by `QueryAnswered`, `QueryRefused` or `QueryTimedOut`.

use std::time::Duration;

use sequencer_protocol::{Ask, Content, QUERY_BYTES_MAX, Query, QueryAnswered, Reply, encode_ask};
use sequencer_wire::Position;

use crate::error::ClientError;
use crate::event::Event;
use crate::refusals::refusal_of;
use crate::session::next_tag;

/// Largest number of unanswered queries.
pub(crate) const QUERIES_MAX: usize = 1024;
/// Largest number of queries at the leader, which accepts twice as many from one connection.
const SENT_MAX: usize = 128;
/// Delay after a temporary refusal; it doubles with each consecutive one.
const RETRY_NS_MIN: u64 = 10_000_000;
const RETRY_NS_MAX: u64 = 320_000_000;
const NS_PER_MS: u64 = 1_000_000;

struct Entry {
    tag: u32,
    service: u32,
    at_least: Position,
    is_latest: bool,
    schema_id: u16,
    schema_version: u16,
    payload: Box<[u8]>,
    deadline_ns: u64,
    is_sent: bool,
    not_before_ns: u64,
    retry_ns: u64,
    /// Last refusal.
    why: Option<Reply>,
}

/// See the module's description.
#[derive(Default)]
pub(crate) struct Queries {
    /// Unanswered queries, in the order in which they were asked.
    entries: Vec<Entry>,
}

impl Queries {
    /// Queues a query. Its own timeout is ignored.
    ///
    /// # Errors
    /// [`ClientError::TooLarge`], [`ClientError::TooManyQueries`].
    pub(crate) fn push(
        &mut self,
        query: &Query<'_>,
        timeout: Duration,
        now_ns: u64,
        tags: &mut u32,
    ) -> Result<u32, ClientError> {
        let Content { schema_id, schema_version, payload } = query.content;
        if payload.len() > QUERY_BYTES_MAX {
            return Err(ClientError::TooLarge { bytes: payload.len(), limit_bytes: QUERY_BYTES_MAX });
        }
        if self.entries.len() >= QUERIES_MAX {
            return Err(ClientError::TooManyQueries { limit: QUERIES_MAX });
        }
        let tag = next_tag(tags);
        self.entries.push(Entry {
            tag,
            service: query.service,
            at_least: query.at_least,
            is_latest: query.is_latest,
            schema_id,
            schema_version,
            payload: payload.into(),
            deadline_ns: now_ns.saturating_add(u64::try_from(timeout.as_nanos()).unwrap_or(u64::MAX)),
            is_sent: false,
            not_before_ns: 0,
            retry_ns: RETRY_NS_MIN,
            why: None,
        });
        Ok(tag)
    }

    /// Cancels a query; no event reports its result.
    pub(crate) fn cancel(&mut self, tag: u32) {
        self.entries.retain(|entry| entry.tag != tag);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Appends the queries that are due for the leader.
    pub(crate) fn ask(&mut self, into: &mut Vec<u8>, now_ns: u64) {
        let mut sent = self.entries.iter().filter(|entry| entry.is_sent).count();
        for entry in &mut self.entries {
            if sent >= SENT_MAX {
                return;
            }
            if entry.is_sent || now_ns < entry.not_before_ns || now_ns >= entry.deadline_ns {
                continue;
            }
            let left_ms = (entry.deadline_ns - now_ns).div_ceil(NS_PER_MS);
            let (schema_id, schema_version) = (entry.schema_id, entry.schema_version);
            let query = Query {
                service: entry.service,
                timeout_ms: u32::try_from(left_ms).unwrap_or(u32::MAX),
                at_least: entry.at_least,
                is_latest: entry.is_latest,
                content: Content { schema_id, schema_version, payload: &entry.payload },
            };
            encode_ask(into, entry.tag, &Ask::Query(query));
            entry.is_sent = true;
            sent += 1;
        }
    }

    /// Handles an answer.
    pub(crate) fn on_answered(
        &mut self,
        tag: u32,
        answered: QueryAnswered<'_>,
        on_event: &mut dyn FnMut(Event<'_>),
    ) {
        if self.take(tag).is_some() {
            on_event(Event::QueryAnswered { tag, answered });
        }
    }

    /// Whether a reply belongs to one of the queries; if so, handles the refusal.
    pub(crate) fn on_answer(
        &mut self,
        tag: u32,
        reply: &Reply,
        now_ns: u64,
        on_event: &mut dyn FnMut(Event<'_>),
    ) -> bool {
        let Some(entry) = self.entries.iter_mut().find(|entry| entry.tag == tag) else { return false };
        let Some(refusal) = refusal_of(reply) else { return false };
        if refusal.is_retryable && now_ns < entry.deadline_ns {
            entry.is_sent = false;
            entry.not_before_ns = now_ns + entry.retry_ns;
            entry.retry_ns = (2 * entry.retry_ns).min(RETRY_NS_MAX);
            entry.why = Some(reply.clone());
        } else {
            self.take(tag);
            on_event(Event::QueryRefused { tag, refusal });
        }
        true
    }

    /// Reports queries that have timed out.
    pub(crate) fn expire(&mut self, now_ns: u64, on_event: &mut dyn FnMut(Event<'_>)) {
        self.entries.retain(|entry| {
            let is_over = now_ns >= entry.deadline_ns;
            if is_over {
                let why = entry.why.as_ref().and_then(refusal_of);
                on_event(Event::QueryTimedOut { tag: entry.tag, why });
            }
            !is_over
        });
    }

    /// Marks all queries as unsent: the leader is gone, or has forgotten them.
    pub(crate) fn void(&mut self) {
        for entry in &mut self.entries {
            (entry.is_sent, entry.not_before_ns) = (false, 0);
        }
    }

    /// Next deadline, in ns.
    pub(crate) fn due_ns(&self, is_leader_here: bool) -> u64 {
        let mut due = u64::MAX;
        let has_room = self.entries.iter().filter(|entry| entry.is_sent).count() < SENT_MAX;
        for entry in &self.entries {
            due = due.min(entry.deadline_ns);
            if is_leader_here && has_room && !entry.is_sent {
                due = due.min(entry.not_before_ns);
            }
        }
        due
    }

    fn take(&mut self, tag: u32) -> Option<Entry> {
        let place = self.entries.iter().position(|entry| entry.tag == tag)?;
        Some(self.entries.remove(place))
    }
}

#[cfg(test)]
mod tests {
    use sequencer_protocol::{Tell, decode_ask, peek_message};
    use serde_json::Map;

    use super::*;

    const S: Duration = Duration::from_secs(1);

    fn query() -> Query<'static> {
        let content = Content { schema_id: 7, schema_version: 1, payload: b"question" };
        Query { service: 9, timeout_ms: 0, at_least: Position(8), is_latest: true, content }
    }

    fn asked(queries: &mut Queries, now_ns: u64) -> Vec<(u32, u32)> {
        let mut bytes = Vec::new();
        queries.ask(&mut bytes, now_ns);
        let (mut rest, mut found) = (&bytes[..], Vec::new());
        while let Some(message) = peek_message(rest).expect("the length is sound") {
            match decode_ask(message).expect("it was encoded just now") {
                (head, Ask::Query(query)) => found.push((head.tag, query.timeout_ms)),
                other => panic!("{other:?}"),
            }
            rest = &rest[message.len()..];
        }
        found
    }

    fn refused(kind: &str, is_retryable: bool) -> Reply {
        Reply::Refused {
            refusal: kind.to_owned(),
            message: String::new(),
            is_retryable,
            sequence: None,
            facts: Map::new(),
        }
    }

    fn told(event: &Event<'_>) -> String {
        match event {
            Event::QueryAnswered { tag, answered } => format!("{tag} at {}", answered.position),
            Event::QueryRefused { tag, refusal } => format!("{tag} refused {}", refusal.kind),
            Event::QueryTimedOut { tag, why } => {
                format!("{tag} late {}", why.as_ref().map_or("", |refusal| refusal.kind))
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_query_is_sent_again_with_the_time_left_until_it_is_answered() {
        let (mut queries, mut tags, mut events) = (Queries::default(), 0, Vec::new());
        let tag = queries.push(&query(), S, 0, &mut tags).expect("there is room");
        assert_eq!(asked(&mut queries, 0), [(tag, 1000)]);
        assert_eq!(asked(&mut queries, 1), []);
        queries.void();
        assert_eq!(asked(&mut queries, 400 * NS_PER_MS), [(tag, 600)]);
        let now_ns = 500 * NS_PER_MS;
        assert!(
            queries.on_answer(tag, &refused("no_replica", true), now_ns, &mut |event| panic!("{event:?}"))
        );
        assert_eq!(asked(&mut queries, now_ns + RETRY_NS_MIN - 1), []);
        assert_eq!(queries.due_ns(true), now_ns + RETRY_NS_MIN);
        assert_eq!(asked(&mut queries, now_ns + RETRY_NS_MIN), [(tag, 490)]);
        let answered = QueryAnswered {
            position: Position(80),
            version: 1,
            replica: 2,
            content: Content { schema_id: 8, schema_version: 1, payload: b"answer" },
        };
        for _ in 0..2 {
            queries.on_answered(tag, answered, &mut |event| events.push(told(&event)));
        }
        let _same = Tell::QueryAnswered(answered);
        assert_eq!(events, [format!("{tag} at {}", Position(80))]);
        assert!(queries.is_empty() && queries.due_ns(true) == u64::MAX);
    }

    #[test]
    fn what_is_refused_for_good_and_what_takes_too_long_is_told_once() {
        let (mut queries, mut tags, mut events) = (Queries::default(), 0, Vec::new());
        let tags: Vec<u32> =
            (0..4).map(|_| queries.push(&query(), S, 0, &mut tags).expect("there is room")).collect();
        asked(&mut queries, 0);
        let mut note = |event: Event<'_>| events.push(told(&event));
        assert!(queries.on_answer(tags[0], &refused("unknown_query", false), 0, &mut note));
        assert!(!queries.on_answer(tags[0], &refused("unknown_query", false), 0, &mut note));
        assert!(queries.on_answer(tags[1], &refused("no_replica", true), 5, &mut note));
        queries.cancel(tags[3]);
        queries.expire(S.as_nanos() as u64 - 1, &mut note);
        queries.expire(S.as_nanos() as u64, &mut note);
        queries.expire(u64::MAX, &mut note);
        let expected = [
            format!("{} refused unknown_query", tags[0]),
            format!("{} late no_replica", tags[1]),
            format!("{} late ", tags[2]),
        ];
        assert_eq!(events, expected);
    }

    #[test]
    fn the_leader_has_a_bounded_number_of_them_at_a_time() {
        let (mut queries, mut tags) = (Queries::default(), 0);
        for _ in 0..QUERIES_MAX {
            queries.push(&query(), S, 0, &mut tags).expect("there is room");
        }
        let full = queries.push(&query(), S, 0, &mut tags);
        assert!(matches!(full, Err(ClientError::TooManyQueries { limit: QUERIES_MAX })));
        let first = asked(&mut queries, 0);
        assert_eq!(first.len(), SENT_MAX);
        queries.on_answer(first[0].0, &refused("undecodable", false), 0, &mut |_| {});
        assert_eq!(asked(&mut queries, 0).len(), 1);
        let payload = vec![0; QUERY_BYTES_MAX + 1];
        let large = Query { content: Content { payload: &payload, ..query().content }, ..query() };
        assert!(matches!(queries.push(&large, S, 0, &mut tags), Err(ClientError::TooLarge { .. })));
    }
}
