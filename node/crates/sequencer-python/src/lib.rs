//! Python module `sequencer._native`.
//!
//! This crate converts values between Python and Rust, and maps errors to `sequencer.errors`. Its only other logic is `replica_loop`, which calls engines through
//! Python. The crates that it calls define all other behaviour, and test it.

mod analysis;
mod archived_state;
mod bodies;
mod client;
mod client_event;
mod direct_call;
mod echo;
mod error;
mod fix;
mod frame;
mod gateway_reader;
mod hashing;
mod inputs;
mod kernel;
mod load;
mod log;
mod node;
mod replica_loop;
mod salvage;
mod sealing;
mod stepped;
mod system;
mod table;
mod type_walk;

/// Functions and classes of the Rust crates, exported by `sequencer-python`.
#[pyo3::pymodule]
mod _native {
    #[pymodule_export]
    use super::archived_state::CoreState;

    #[pymodule_export]
    use super::frame::{Frame, decode_frames, encode_frame, encode_new_term};

    #[pymodule_export]
    use super::inputs::{decode_inputs, survey_frames};

    #[pymodule_export]
    use super::gateway_reader::{GatewayReader, Shortcut};

    #[pymodule_export]
    use super::kernel::{Engine, FlatCodec, MachineContext, ServiceClock, msgpack_end};

    #[pymodule_export]
    use super::bodies::{
        decode_body, decode_record, decode_version, encode_body, encode_record, encode_request,
        encode_version, find_records, has_frame, successor_number,
    };

    #[pymodule_export]
    use super::node::Node;

    #[pymodule_export]
    use super::salvage::{StoppedNode, choose_survivor};

    #[pymodule_export]
    use super::stepped::SteppedNode;

    #[pymodule_export]
    use super::sealing::{seal, unseal};

    #[pymodule_export]
    use super::hashing::short_hashes;

    #[pymodule_export]
    use super::type_walk::TypeWalk;

    #[pymodule_export]
    use super::kernel::decimals::{may_be_too_long, set_exact};
    #[pymodule_export]
    use super::table::{Rows, TableCore, TableMapping, forbid_writes};

    #[pymodule_export]
    use super::client::{Client, certified_name};

    #[pymodule_export]
    use super::replica_loop::Run;

    #[pymodule_export]
    use super::log::{LogWriter, read_log, scan_log};

    #[pymodule_export]
    use super::load::run_load;

    #[pymodule_export]
    use super::analysis::LogScan;

    #[pymodule_export]
    use super::fix::{FixDictionary, FixSession, seal_fix};

    #[pymodule_export]
    use super::echo::NativeEcho;

    #[pymodule_export]
    const HEADER_BYTES: usize = sequencer_wire::HEADER_BYTES;
    #[pymodule_export]
    const FRAME_BYTES_MAX: usize = sequencer_wire::FRAME_BYTES_MAX;
    #[pymodule_export]
    const DECIMAL_DIGITS_MAX: usize = super::kernel::decimals::DIGITS_MAX;
    #[pymodule_export]
    const DECIMAL_PRECISION: u32 = super::kernel::decimals::PRECISION;
    #[pymodule_export]
    const PAYLOAD_BYTES_MAX: usize = sequencer_wire::PAYLOAD_BYTES_MAX;
    #[pymodule_export]
    const ALIGNMENT: usize = sequencer_wire::ALIGNMENT;
    #[pymodule_export]
    const CLUSTER_VERSION: u8 = sequencer_wire::ClusterVersion::NEWEST.0;
    #[pymodule_export]
    const SERVICE_KINDS: u64 = sequencer_wire::Subject::Service.kinds();
}
