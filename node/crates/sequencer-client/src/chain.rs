//! How far the chain of a call has come. A chain consists of the call's message, and of the outputs of the named services that another frame of it has caused.

use sequencer_wire::Position;

/// Largest number of other services in a chain, so that each service has a bit in [`ChainEnd::behind`].
pub const THROUGH_MAX: usize = 31;
/// Largest number of outputs in a chain. It bounds the memory of a call whose services answer each other for ever.
pub const CHAIN_OUTPUTS_MAX: usize = 4096;

/// An output that a call has caused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link {
    /// Its position.
    pub at: Position,
    /// Service that has sent it.
    pub service: u32,
    /// Its schema.
    pub schema_id: u16,
    /// Frame of the chain that it answers.
    pub cause: Position,
}

/// Why a call no longer follows its chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChainStop {
    /// The timeout is over. The chain may continue.
    TimedOut,
    /// Every service has passed every frame of the chain, so it is complete.
    Passed,
    /// The chain has more than [`CHAIN_OUTPUTS_MAX`] outputs.
    TooLong,
}

/// State of a chain whose call has ended without its final answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChainEnd {
    /// Reason.
    pub stop: ChainStop,
    /// Newest output; `None` if the chain consists of its message.
    pub newest: Option<Link>,
    /// Services that are not known to have passed the newest frame: bit 0 for [`crate::Expected::service`], the next ones for [`crate::Expected::through`].
    pub behind: u32,
}
