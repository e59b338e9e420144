//! Four bytes of each bound of a branch, which usually find the child of a key without a binary search and its mispredicted jumps.

use std::cmp::Ordering;

use crate::page::{Page, compare};
use crate::tree::CHILDREN_MAX;

const PREFIX_BYTES: usize = 64;

/// The heads of all bounds but the first, which no search needs.
#[derive(Debug, Clone)]
pub(crate) struct Heads {
    /// Length of `prefix`, which these bounds share. A head follows it.
    shared: usize,
    /// A copy, so that most searches do not touch the page.
    prefix: [u8; PREFIX_BYTES],
    heads: [u32; CHILDREN_MAX],
}

/// Returns the first bytes as a number. Smaller bytes never have a greater one.
#[inline]
fn head(bytes: &[u8]) -> u32 {
    match bytes.first_chunk() {
        Some(first) => u32::from_be_bytes(*first),
        None => bytes.iter().zip([24, 16, 8]).map(|(byte, shift)| u32::from(*byte) << shift).sum(),
    }
}

impl Heads {
    /// Returns the heads of at least two bounds.
    pub(crate) fn of(bounds: &Page) -> Self {
        let pairs = bounds.bound(1).iter().zip(bounds.bound(bounds.len() - 1));
        let shared = pairs.take_while(|(one, other)| one == other).count().min(PREFIX_BYTES);
        let (mut prefix, mut heads) = ([0; PREFIX_BYTES], [u32::MAX; CHILDREN_MAX]);
        prefix[..shared].copy_from_slice(&bounds.bound(1)[..shared]);
        (1..bounds.len()).for_each(|index| heads[index - 1] = head(&bounds.bound(index)[shared..]));
        Self { shared, prefix, heads }
    }

    /// Returns the index of the child for a key.
    #[inline]
    pub(crate) fn child(&self, bounds: &Page, key: &[u8]) -> usize {
        let (start, rest) = key.split_at(self.shared.min(key.len()));
        match compare(start, &self.prefix[..self.shared]) {
            Ordering::Less => return 0,
            Ordering::Greater => return bounds.len() - 1,
            Ordering::Equal => {}
        }
        let wanted = head(rest);
        let smaller = self.heads.iter().map(|head| u32::from(*head < wanted)).sum::<u32>() as usize;
        if self.heads.get(smaller) != Some(&wanted) {
            return smaller;
        }
        // Only whole bounds can tell, among those with this head.
        let equal = self.heads[smaller..bounds.len() - 1].iter().take_while(|head| **head == wanted).count();
        let bounds = if equal > 2 { bounds.prefetch() } else { bounds };
        bounds.find_among(smaller + 1..smaller + 1 + equal, key).unwrap_or_else(|index| index - 1)
    }
}
