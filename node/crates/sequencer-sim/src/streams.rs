//! A cluster and its users over a simulated TCP. This world runs the connection handling that ships: dialing, handshakes, heartbeats, backpressure, replies,
//! subscriptions, and the client library.
//!
//! The other world of this simulator loses single messages, which TCP never does, and looks for errors in consensus and admission. This world interrupts
//! networks, drops connections without notice, silences name servers and exhausts file descriptors. It looks for clusters that stop serving, programs that do
//! not continue, and memory without a limit.
//!
//! Reading order: `tcp`, `fault`, `member`, `program`, `calls`, `record`, `world`, `serving`.

mod calls;
mod fault;
mod member;
mod program;
mod record;
mod serving;
mod tcp;
mod world;

pub(crate) use world::World;
