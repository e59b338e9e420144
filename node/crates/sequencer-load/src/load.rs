//! One run: a warm-up, then the measured phase.

use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use sequencer_client::{Client, ClientError, Event, Filter, Record, SessionSettings, Settings, SubscribeAt};
use sequencer_wire::Position;
use serde::Deserialize;
use thiserror::Error;

use crate::echo::{Echoes, FILLER, HEADER_BYTES};
use crate::report::{Report, RoundTrip};

/// Longest wait that uses the kernel's fine-grained timer.
const FINE: Duration = Duration::from_millis(2);
/// Largest number of messages published between two reads.
const BURST_MAX: u64 = 256;
/// The warm-up uses the same load for all runs, as in the harness for other systems.
const WARMUP_RATE: f64 = 20_000.0;
const WARMUP_WINDOW: u64 = 1000;
/// Timeout for missing messages after the end of a phase.
const DRAIN: Duration = Duration::from_secs(5);
/// Timeout for opening the session at the start.
const OPEN: Duration = Duration::from_secs(15);
const SECOND_NS: f64 = 1e9;

/// How the client waits for work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Idle {
    /// Sleeps until something happens.
    Wait,
    /// Polls continuously, and yields the core to other threads in between.
    Yield,
    /// Polls continuously.
    Spin,
}

/// Services that answer each message with the same payload.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Echo {
    /// Ids of the services. The first one answers the messages, and each further one the outputs of the previous one.
    pub services: Vec<u32>,
    /// Schema of the messages.
    pub schema_id: u16,
    /// Version of the schema.
    pub schema_version: u16,
    /// Whether to ask for early answers, and count each answer when its first copy arrives.
    #[serde(default)]
    pub is_early: bool,
}

/// Parameters of a load.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Load {
    /// Size of a message in bytes, at least 16.
    pub size: usize,
    /// Messages per second; 0 for a closed loop, which sends the next message when one returns.
    pub rate: f64,
    /// Largest number of messages in flight.
    pub window: u64,
    /// Duration of the measured phase, in seconds.
    pub seconds: f64,
    /// Duration of the warm-up, in seconds.
    pub warmup_seconds: f64,
    /// How the client waits for work.
    pub idle: Idle,
    /// Prefix of each message, before time and number.
    #[serde(default)]
    pub prefix: Vec<u8>,
    /// Services whose last answers are measured; `None` to measure the messages themselves.
    #[serde(default)]
    pub echo: Option<Echo>,
}

/// Why a run has no result.
#[derive(Debug, Error)]
pub enum LoadError {
    /// A parameter of the load is invalid.
    #[error("{field} is {found}, but must be {expected}")]
    Setting {
        /// Name of the parameter.
        field: &'static str,
        /// Its value.
        found: f64,
        /// Allowed values.
        expected: &'static str,
    },
    /// The client failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// No session was opened in time.
    #[error(
        "no session could be opened within {0:?}, because no leader accepts messages; see `sequencer status`"
    )]
    NoSession(Duration),
    /// No replica of the service answered in time.
    #[error("no replica of the service responded within {0:?}")]
    NoAnswer(Duration),
    /// The session ended.
    #[error("the session ended: {0}")]
    SessionEnded(String),
}

impl Load {
    fn check(&self) -> Result<(), LoadError> {
        let check = |holds: bool, field, found, expected| {
            if holds { Ok(()) } else { Err(LoadError::Setting { field, found, expected }) }
        };
        let least = HEADER_BYTES + self.prefix.len();
        check(self.size >= least, "size", self.size as f64, "at least 16 bytes plus the prefix")?;
        check(self.rate >= 0.0 && self.rate.is_finite(), "rate", self.rate, "0 or more")?;
        check((1..=1 << 24).contains(&self.window), "window", self.window as f64, "from 1 to 16 million")?;
        check(
            self.seconds > 0.0 && self.seconds <= 86_400.0,
            "seconds",
            self.seconds,
            "more than 0 s and at most 1 day",
        )?;
        check(
            (0.0..=3600.0).contains(&self.warmup_seconds),
            "warmup_seconds",
            self.warmup_seconds,
            "from 0 s to 1 hour",
        )
    }
}

/// Runs the load on the cluster in `settings`; blocks until all phases are complete.
///
/// # Errors
/// [`LoadError`]. Lost connections are no error: they are counted, and the client resends its messages.
pub fn run(settings: Settings, load: &Load) -> Result<Report, LoadError> {
    load.check()?;
    let mut runner = Runner::open(settings, load)?;
    let warmup = Load { rate: WARMUP_RATE, window: WARMUP_WINDOW, ..load.clone() };
    if load.echo.is_some() {
        runner.wait_for_answer(load)?;
    }
    runner.phase(&warmup, load.warmup_seconds)?;
    runner.phase(load, load.seconds)
}

fn message(load: &Load) -> Vec<u8> {
    let mut message = load.prefix.clone();
    message.resize(load.size, FILLER);
    message
}

struct Runner {
    client: Client,
    start: Instant,
    session: u32,
    message: Vec<u8>,
    /// Id and version of the messages' schema.
    record: (u16, u16),
    /// Offset of time and number in a message.
    header_at: usize,
    interruptions: u64,
    ended: Option<String>,
}

impl Runner {
    fn open(settings: Settings, load: &Load) -> Result<Self, LoadError> {
        let mut client = Client::new(settings)?;
        let window = load.window.max(WARMUP_WINDOW) as usize;
        let record_bytes = load.size + 64;
        let name = format!("bench-{}", std::process::id());
        client.open_session(SessionSettings {
            window_messages: window,
            window_bytes: (window * record_bytes).next_power_of_two().clamp(1 << 20, 1 << 30),
            ..SessionSettings::new(name)
        })?;
        // Subscribe to answers at any node, like other clients of a service: this puts the least load on the leader.
        let reader = if load.echo.is_some() { SubscribeAt::Any } else { SubscribeAt::Leader };
        client.subscribe(None, reader, false);
        let start = Instant::now();
        let mut session = None;
        let mut runner = Self {
            client,
            start,
            session: 0,
            message: message(load),
            record: load.echo.as_ref().map_or((0, 0), |echo| (echo.schema_id, echo.schema_version)),
            header_at: load.prefix.len(),
            interruptions: 0,
            ended: None,
        };
        while session.is_none() || runner.client.subscribed_to().is_none() {
            if start.elapsed() > OPEN {
                return Err(LoadError::NoSession(OPEN));
            }
            runner.client.poll(Some(Duration::from_millis(100)), &mut |event| {
                if let Event::Opened { session: id, .. } = event {
                    session = Some(id);
                }
            })?;
        }
        runner.session = session.unwrap_or_default();
        if load.echo.as_ref().is_some_and(|echo| echo.is_early) {
            let from = runner.client.subscribed_to();
            runner.client.subscribe_filtered(
                from,
                SubscribeAt::Leader,
                Filter::SessionEarly(runner.session),
            )?;
        }
        Ok(runner)
    }

    /// Waits for the first answer, which shows that the replicas have started.
    fn wait_for_answer(&mut self, load: &Load) -> Result<(), LoadError> {
        let mut echoes = Echoes::new(self.session, load);
        let start = Instant::now();
        let now = self.now_ns();
        while !self.publish(0, now)? {
            self.turn(Duration::from_millis(1), &mut echoes)?;
        }
        while echoes.received == 0 {
            if start.elapsed() > OPEN {
                return Err(LoadError::NoAnswer(OPEN));
            }
            self.turn(Duration::from_millis(1), &mut echoes)?;
        }
        Ok(())
    }

    fn phase(&mut self, load: &Load, seconds: f64) -> Result<Report, LoadError> {
        let mut echoes = Echoes::new(self.session, load);
        let (mut due, mut sent) = (0, 0);
        let start_ns = self.now_ns();
        echoes.last_ns = start_ns;
        let end_ns = start_ns + (seconds * SECOND_NS) as u64;
        let interruptions = self.interruptions;
        loop {
            let now = self.now_ns();
            if now >= end_ns {
                break;
            }
            let before = (sent, echoes.received);
            let is_open = load.rate > 0.0;
            due = if is_open {
                ((now - start_ns) as f64 * load.rate / SECOND_NS) as u64 + 1
            } else {
                echoes.received + load.window
            };
            let limit = due.min(echoes.received + load.window).min(sent + BURST_MAX);
            if sent == echoes.received {
                // No message was in flight, so this time does not count as a gap.
                echoes.last_ns = now;
            }
            while sent < limit {
                let intended =
                    if is_open { start_ns + (sent as f64 * SECOND_NS / load.rate) as u64 } else { now };
                if !self.publish(sent, intended)? {
                    break;
                }
                sent += 1;
            }
            let next_ns = start_ns + (sent as f64 * SECOND_NS / load.rate.max(f64::MIN_POSITIVE)) as u64;
            let timeout = if load.idle == Idle::Wait && sent == before.0 {
                let until = if is_open { next_ns.min(end_ns) } else { end_ns };
                Duration::from_nanos(until.saturating_sub(self.now_ns()))
            } else {
                Duration::ZERO
            };
            self.turn(timeout, &mut echoes)?;
            if (sent, echoes.received) == before {
                match load.idle {
                    Idle::Wait => {}
                    Idle::Yield => std::thread::yield_now(),
                    Idle::Spin => std::hint::spin_loop(),
                }
            }
        }
        let received_in_time = echoes.received;
        let deadline = Instant::now() + DRAIN;
        while echoes.received < sent && Instant::now() < deadline {
            self.turn(Duration::from_millis(1), &mut echoes)?;
        }
        Ok(Report {
            due: if load.rate > 0.0 { due } else { sent },
            sent,
            received: echoes.received,
            damaged: echoes.damaged,
            throughput_per_s: received_in_time as f64 / seconds.max(f64::MIN_POSITIVE),
            rtt_us: RoundTrip::of(&echoes.rtt_ns),
            longest_gap_ms: echoes.longest_gap_ns as f64 / 1e6,
            interruptions: self.interruptions - interruptions,
        })
    }

    /// Publishes one message; returns false when the window is full.
    fn publish(&mut self, number: u64, intended_ns: u64) -> Result<bool, LoadError> {
        let header = &mut self.message[self.header_at..][..HEADER_BYTES];
        header[..8].copy_from_slice(&intended_ns.to_le_bytes());
        header[8..].copy_from_slice(&number.to_le_bytes());
        let (schema_id, schema_version) = self.record;
        let record = Record { schema_id, schema_version, cause: Position(0), payload: &self.message };
        match self.client.publish(&record) {
            Ok(_) => Ok(true),
            Err(ClientError::WindowFull { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    fn turn(&mut self, timeout: Duration, echoes: &mut Echoes) -> Result<(), LoadError> {
        let timeout = self.wait_finely(timeout);
        let (start, interruptions, ended) = (self.start, &mut self.interruptions, &mut self.ended);
        let mut committed = Position::START;
        self.client.poll(Some(timeout), &mut |event| match event {
            Event::Admitted { positions, .. } => echoes.begin = echoes.begin.or(positions.iter().next()),
            Event::Early { service, origin, content, .. } => {
                echoes.take_copy(service, origin, content.payload, start.elapsed().as_nanos() as u64);
            }
            Event::Selected { frame, origin, .. } => {
                let now_ns = start.elapsed().as_nanos() as u64;
                if echoes.take_copy(frame.fields.source_id, origin, frame.payload, now_ns) {
                    committed = origin;
                }
            }
            Event::Frames { from, previous, frames, .. } => {
                echoes.take(from, previous, frames, start.elapsed().as_nanos() as u64);
            }
            Event::Disconnected { .. } => *interruptions += 1,
            Event::Refused { refusal, .. }
            | Event::OpenRefused { refusal, .. }
            | Event::SessionLost { refusal, .. } => *ended = Some(refusal.message.to_owned()),
            Event::Fenced { .. } => *ended = Some("another process has opened the session".to_owned()),
            Event::SubscriptionEnded { reason, .. } => {
                *ended = Some(format!("the subscription ended: {reason:?}"))
            }
            _ => {}
        })?;
        self.client.forget_before(committed);
        self.ended.take().map_or(Ok(()), |why| Err(LoadError::SessionEnded(why)))
    }

    /// If the timeout is short, waits for input here and returns the remaining timeout. `epoll_wait` counts in milliseconds, so a due message could be sent
    /// up to one millisecond late.
    fn wait_finely(&self, timeout: Duration) -> Duration {
        if timeout.is_zero() || timeout > FINE {
            return timeout;
        }
        sequencer_platform::wait_finely(self.client.as_fd(), timeout)
    }

    fn now_ns(&self) -> u64 {
        self.start.elapsed().as_nanos() as u64
    }
}
