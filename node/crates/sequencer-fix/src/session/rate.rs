//! The limit on application messages per second: a bucket that holds one second's worth.

use super::SECOND_NS;

pub(super) struct Rate {
    /// Credit that one message takes; 0 for no limit.
    cost_ns: u64,
    credit_ns: u64,
    filled_ns: u64,
    /// Messages up to this number were sent earlier, and arrive in a burst only because we have asked for them.
    exempt_through: u64,
}

impl Rate {
    pub(super) fn new(per_s: u64, now_ns: u64) -> Self {
        let cost_ns = SECOND_NS.checked_div(per_s).unwrap_or(0);
        Self { cost_ns, credit_ns: SECOND_NS, filled_ns: now_ns, exempt_through: 0 }
    }

    pub(super) fn admits(&mut self, number: u64, now_ns: u64) -> bool {
        if number <= self.exempt_through {
            return true;
        }
        let filled_ns = self.credit_ns + now_ns.saturating_sub(self.filled_ns);
        (self.credit_ns, self.filled_ns) = (filled_ns.min(self.credit_ns.max(SECOND_NS)), now_ns);
        self.credit_ns.checked_sub(self.cost_ns).map(|left_ns| self.credit_ns = left_ns).is_some()
    }

    /// Credits a pause of ours in full, even beyond the size of the bucket.
    pub(super) fn excuse(&mut self, paused_ns: u64, now_ns: u64) {
        let passed_ns = now_ns.saturating_sub(self.filled_ns);
        let most_ns = self.credit_ns.max(SECOND_NS) + paused_ns.min(passed_ns);
        (self.credit_ns, self.filled_ns) = (most_ns.min(self.credit_ns + passed_ns), now_ns);
    }

    pub(super) fn exempt(&mut self, through: u64) {
        self.exempt_through = through;
    }
}
