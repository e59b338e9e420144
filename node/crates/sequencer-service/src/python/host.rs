//! The macro that creates the Python class of a state machine. Its methods only call those of [`Hosted`](super::Hosted).

/// Creates a Python class `$class` for the state machine `$machine`. Export it from a `#[pymodule]`, and run it with `sequencer service module:Class`. The
/// crate needs the same version of `pyo3` as this one.
#[macro_export]
macro_rules! host {
    ($class:ident, $machine:ty) => {
        /// State machine written in Rust; `sequencer service` runs it.
        #[::pyo3::pyclass]
        pub struct $class($crate::python::Hosted<$machine>);

        #[::pyo3::pymethods]
        impl $class {
            #[classattr]
            const NATIVE_ABI: u32 = $crate::python::NATIVE_ABI;

            #[classattr]
            const HAS_INVARIANTS: bool = !<$machine as $crate::StateMachine>::INVARIANTS.is_empty();

            #[allow(clippy::too_many_arguments, reason = "one keyword for each setting")]
            #[new]
            #[pyo3(signature = (*, service, version, replica, bad_input, progress_bytes, skips, snapshot))]
            fn new(
                py: ::pyo3::Python<'_>,
                service: u32,
                version: u64,
                replica: u32,
                bad_input: &str,
                progress_bytes: u64,
                skips: $crate::python::Skips,
                snapshot: ::std::option::Option<&[u8]>,
            ) -> ::pyo3::PyResult<Self> {
                let who = (service, version, replica);
                $crate::python::Hosted::new(py, who, bad_input, progress_bytes, skips, snapshot).map(Self)
            }

            #[staticmethod]
            fn handled() -> ($crate::python::Schemas, $crate::python::Schemas) {
                $crate::python::Hosted::<$machine>::handled()
            }

            fn apply(
                &mut self,
                py: ::pyo3::Python<'_>,
                frames: &[u8],
                at: u64,
            ) -> ::pyo3::PyResult<::std::option::Option<$crate::python::Stop>> {
                self.0.apply(py, frames, at)
            }

            fn look_ahead(&mut self, frames: &[u8], at: u64) -> ::pyo3::PyResult<bool> {
                self.0.look_ahead(frames, at)
            }

            fn skips(&self) -> $crate::python::Skips {
                self.0.skips()
            }

            fn expect_rules(&mut self, epoch: u32, rules: u16) -> bool {
                self.0.expect_rules(epoch, rules)
            }

            fn skipping(&self) -> $crate::python::Skipping {
                self.0.skipping()
            }

            fn first_timer_ns(&self) -> u64 {
                self.0.first_timer_ns()
            }

            fn figures(&self) -> $crate::python::Figures {
                self.0.figures()
            }

            fn gauge(&mut self) -> $crate::python::HandlerGauge {
                self.0.gauge()
            }

            fn outputs<'py>(
                &mut self,
                py: ::pyo3::Python<'py>,
                limit_bytes: usize,
            ) -> ::std::option::Option<$crate::python::Batch<'py>> {
                self.0.outputs(py, limit_bytes)
            }

            fn begin_at(&mut self, start: $crate::python::Start) -> bool {
                self.0.begin_at(start)
            }

            fn rewind(&mut self) {
                self.0.rewind();
            }

            fn rewind_to(&mut self, epoch: u32, k: u64) {
                self.0.rewind_to(epoch, k);
            }

            fn awaited(&self) -> ::std::option::Option<(u32, u64, u64)> {
                self.0.awaited()
            }

            fn keep_outputs_of(&mut self, epoch: ::std::option::Option<u32>) {
                self.0.keep_outputs_of(epoch);
            }

            fn take_kept<'py>(
                &mut self,
                py: ::pyo3::Python<'py>,
            ) -> ::pyo3::Bound<'py, ::pyo3::types::PyBytes> {
                self.0.take_kept(py)
            }

            fn progress(&mut self, now: bool) -> ::std::option::Option<$crate::python::Told> {
                self.0.progress(now)
            }

            fn measure(&mut self) -> ::std::option::Option<$crate::python::Told> {
                self.0.measure()
            }

            fn copy_with(&mut self, copies: ::pyo3::Py<::pyo3::PyAny>) {
                self.0.copy_with(copies);
            }

            fn expect_mark(&mut self) -> ::std::option::Option<$crate::python::Told> {
                self.0.expect_mark()
            }

            fn arrived(
                &mut self,
                applied: u64,
                digest: ::std::option::Option<u64>,
            ) -> ::std::option::Option<$crate::python::Told> {
                self.0.arrived(applied, digest)
            }

            fn divergence(&self) -> ::std::option::Option<$crate::python::Differs> {
                self.0.divergence()
            }

            fn reported(&self) -> ::std::vec::Vec<$crate::python::Differs> {
                self.0.reported()
            }

            fn bad_inputs(
                &self,
            ) -> (::std::vec::Vec<$crate::python::Bad>, ::std::vec::Vec<(&'static str, u64)>) {
                self.0.bad_inputs()
            }

            fn take_registrations<'py>(
                &mut self,
                py: ::pyo3::Python<'py>,
            ) -> ::std::vec::Vec<::pyo3::Bound<'py, ::pyo3::types::PyBytes>> {
                self.0.take_registrations(py)
            }

            fn answer<'py>(
                &self,
                py: ::pyo3::Python<'py>,
                schema_id: u16,
                schema_version: u16,
                payload: &[u8],
            ) -> ::pyo3::PyResult<$crate::python::Answer<'py>> {
                self.0.answer(py, (schema_id, schema_version), payload)
            }

            fn snapshot<'py>(
                &self,
                py: ::pyo3::Python<'py>,
            ) -> ::std::option::Option<::pyo3::Bound<'py, ::pyo3::types::PyBytes>> {
                self.0.snapshot(py)
            }

            fn current(&self) -> (u64, u64) {
                self.0.current()
            }

            fn violations(&self, py: ::pyo3::Python<'_>) -> ::std::vec::Vec<::std::string::String> {
                self.0.violations(py)
            }

            fn facts(&self, py: ::pyo3::Python<'_>) -> ::pyo3::PyResult<$crate::python::Facts> {
                self.0.facts(py)
            }

            fn export<'py>(
                &self,
                py: ::pyo3::Python<'py>,
                for_version: u64,
            ) -> ::pyo3::PyResult<$crate::python::Exported<'py>> {
                self.0.export(py, for_version)
            }

            fn continue_from(
                &mut self,
                py: ::pyo3::Python<'_>,
                export: &[u8],
                epoch: ::std::option::Option<u32>,
            ) -> ::pyo3::PyResult<($crate::python::Facts, bool)> {
                self.0.continue_from(py, export, epoch)
            }
        }
    };
}
