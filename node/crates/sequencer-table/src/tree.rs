//! A B+ tree of pages. A write copies the nodes on its way that a clone shares, and changes the others in place.
//!
//! Invariants: all leaves are equally deep. A leaf may be empty, and a branch has at least one child.

use std::sync::Arc;

use crate::heads::Heads;
use crate::page::{PAGE_BYTES, Page, row_of};

/// Copying a branch touches each child, so more would make the first write behind a clone slow.
pub(crate) const CHILDREN_MAX: usize = 24;

/// A leaf with rows, or a branch whose page has the lower bound of each child's keys.
#[derive(Debug, Clone, Default)]
pub(crate) struct Node {
    pub(crate) page: Page,
    pub(crate) children: Vec<Arc<Self>>,
    /// Invariant: `renew_heads` follows each change of a branch's page.
    heads: Option<Box<Heads>>,
}

/// A leaf, and the bounds of the keys that belong into it.
pub(crate) struct Found<'a> {
    pub(crate) leaf: &'a Arc<Node>,
    pub(crate) lower: &'a [u8],
    pub(crate) upper: Option<&'a [u8]>,
}

/// Descends to a leaf. `choose` returns the index of a branch's child.
#[inline]
pub(crate) fn descend(root: &Arc<Node>, choose: impl Fn(&Node) -> usize) -> Found<'_> {
    let mut found = Found { leaf: root, lower: &[], upper: None };
    while !found.leaf.children.is_empty() {
        let Node { page, children, .. } = &**found.leaf;
        let index = choose(found.leaf);
        let upper = if index + 1 < page.len() { Some(page.bound(index + 1)) } else { found.upper };
        found = Found { leaf: &children[index], lower: page.bound(index), upper };
    }
    found
}

impl Node {
    pub(crate) fn new(page: Page, children: Vec<Arc<Self>>) -> Self {
        let mut node = Self { page, children, heads: None };
        node.renew_heads();
        node
    }

    fn renew_heads(&mut self) {
        self.heads = (self.children.len() > 1).then(|| Box::new(Heads::of(&self.page)));
    }

    /// Returns the index of the child into which a key belongs.
    #[inline]
    pub(crate) fn child(&self, key: &[u8]) -> usize {
        self.heads.as_ref().map_or(0, |heads| heads.child(&self.page, key))
    }

    /// Creates the parent of nodes. The first one has the empty bound if it is the first of its level.
    pub(crate) fn above(children: &[Arc<Self>], is_first: bool) -> Self {
        let mut page = Page::default();
        for (index, child) in children.iter().enumerate() {
            page.push(&if is_first && index == 0 { row_of(&[], &[]) } else { child.bound_row() });
        }
        Self::new(page, children.to_vec())
    }

    /// Returns the row of this node in the page of its parent.
    fn bound_row(&self) -> Vec<u8> {
        row_of(&self.page.key(0), &[])
    }

    fn is_full_leaf(&self) -> bool {
        self.page.size() > PAGE_BYTES && self.page.len() > 1
    }

    /// Writes or removes the row of a key, and passes the one before to `replaced`. Returns the upper part of this node if it has to be split.
    pub(crate) fn set(
        &mut self,
        key: &[u8],
        row: Option<&[u8]>,
        replaced: impl FnOnce(&[u8]),
    ) -> Option<Self> {
        if self.children.is_empty() {
            let place = self.page.find(key);
            if let Ok(index) = place {
                replaced(&self.page.row(index));
            }
            self.page.splice(place.map_or_else(|index| index..index, |index| index..index + 1), row);
            if self.is_full_leaf() {
                self.page.renew_model();
            }
            return self.is_full_leaf().then(|| self.split(place == Err(self.page.len() - 1)));
        }
        let index = self.child(key);
        if let Some(upper) = Arc::make_mut(&mut self.children[index]).set(key, row, replaced) {
            self.page.splice(index + 1..index + 1, Some(&upper.bound_row()));
            self.children.insert(index + 1, Arc::new(upper));
            self.renew_heads();
        } else if row.is_none() && self.children.len() > 1 {
            self.merge_behind(index.max(1) - 1);
        }
        (self.children.len() > CHILDREN_MAX).then(|| self.split(index + 2 == self.children.len()))
    }

    /// Removes and returns the upper part. Rising keys would leave each node half empty, so a new last entry goes alone.
    fn split(&mut self, has_grown_at_end: bool) -> Self {
        let count = self.page.len();
        let cut = if has_grown_at_end { count - 1 } else { count / 2 };
        let upper =
            Self::new(self.page.part(cut..count), self.children.split_off(cut.min(self.children.len())));
        self.page = self.page.part(0..cut);
        self.renew_heads();
        upper
    }

    /// Merges a child with the next one, if they leave room together, or one is empty.
    fn merge_behind(&mut self, index: usize) {
        let (lower, upper) = (&self.children[index], &self.children[index + 1]);
        let fits = match lower.children.len() + upper.children.len() {
            0 => {
                lower.page.size() + upper.page.size() <= PAGE_BYTES * 2 / 3
                    || lower.page.len().min(upper.page.len()) == 0
            }
            count => count <= CHILDREN_MAX * 2 / 3,
        };
        if fits {
            let upper = self.children.remove(index + 1);
            self.page.splice(index + 1..index + 2, None);
            let lower = Arc::make_mut(&mut self.children[index]);
            lower.page.append(&upper.page);
            lower.children.extend_from_slice(&upper.children);
            lower.renew_heads();
            self.renew_heads();
        }
    }

    /// Returns the number of levels below this node.
    pub(crate) fn height(&self) -> usize {
        self.children.first().map_or(0, |child| 1 + child.height())
    }
}
