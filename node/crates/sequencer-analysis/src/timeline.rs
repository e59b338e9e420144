//! Values over time, in bins that merge in pairs as the log grows.

use hdrhistogram::Histogram;
use serde::{Serialize, Serializer};

/// Bins of a timeline. After the first merge, a log fills at least half of them.
pub(crate) const BINS_MAX: u64 = 256;
/// Width of a bin before the first merge. Doubling it leads to whole seconds.
pub(crate) const FIRST_WIDTH_NS: u64 = crate::SECOND_NS / 64;

pub(crate) trait Bin: Default {
    fn merge(&mut self, next: Self);
}

/// The bins that are not empty, with their numbers, in order.
#[derive(Default, Serialize)]
pub(crate) struct Timeline<T>(Vec<(u64, T)>);

impl<T: Bin> Timeline<T> {
    /// Returns the newest bin, or a new one behind it.
    pub(crate) fn bin(&mut self, number: u64) -> &mut T {
        if self.0.last().is_none_or(|(last, _)| *last != number) {
            self.0.push((number, T::default()));
        }
        &mut self.0.last_mut().expect("a bin was added").1
    }

    /// Doubles the width of the bins.
    pub(crate) fn widen(&mut self) {
        for (number, bin) in std::mem::take(&mut self.0) {
            self.bin(number / 2).merge(bin);
        }
    }
}

#[derive(Default, Serialize)]
pub(crate) struct Counts {
    pub(crate) messages: u64,
    pub(crate) outputs: u64,
}

impl Bin for Counts {
    fn merge(&mut self, next: Self) {
        self.messages += next.messages;
        self.outputs += next.outputs;
    }
}

/// Outputs with their round trips. A percentile is too high by at most 7 % with one digit, and 1 % with two; the maximum is exact.
pub(crate) struct RoundTrips<const DIGITS: u8> {
    outputs: u64,
    micros: Histogram<u64>,
    max_ns: u64,
}

impl<const DIGITS: u8> Default for RoundTrips<DIGITS> {
    fn default() -> Self {
        Self { outputs: 0, micros: Histogram::new(DIGITS).expect("the digits are valid"), max_ns: 0 }
    }
}

impl<const DIGITS: u8> RoundTrips<DIGITS> {
    /// Counts an output; `None` if the time of its cause is unknown.
    pub(crate) fn add(&mut self, round_trip_ns: Option<u64>) {
        self.outputs += 1;
        if let Some(ns) = round_trip_ns {
            self.micros.record(ns.div_ceil(1000)).expect("the histogram grows");
            self.max_ns = self.max_ns.max(ns);
        }
    }
}

impl<const DIGITS: u8> Bin for RoundTrips<DIGITS> {
    fn merge(&mut self, next: Self) {
        self.outputs += next.outputs;
        self.micros.add(&next.micros).expect("the histogram grows");
        self.max_ns = self.max_ns.max(next.max_ns);
    }
}

impl<const DIGITS: u8> Serialize for RoundTrips<DIGITS> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Summary {
            outputs: u64,
            measured: u64,
            p50_ns: u64,
            p99_ns: u64,
            p999_ns: u64,
            max_ns: u64,
        }
        let [p50_ns, p99_ns, p999_ns] = [0.5, 0.99, 0.999]
            .map(|share| self.micros.value_at_quantile(share).saturating_mul(1000).min(self.max_ns));
        let (outputs, measured, max_ns) = (self.outputs, self.micros.len(), self.max_ns);
        Summary { outputs, measured, p50_ns, p99_ns, p999_ns, max_ns }.serialize(serializer)
    }
}
