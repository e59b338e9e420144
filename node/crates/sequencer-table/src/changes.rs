//! The difference between two states of a table, as rows: those that were written, and an empty value for each one that was removed.
//!
//! Pages that both states share are skipped, so the work grows with the number of writes between them.

use std::cmp::Ordering;

use crate::page::{Page, split_row};
use crate::rows::Rows;
use crate::tree::Node;

/// Walks the nodes of a tree in the order of their keys. The next one is the last, and each has its height.
struct Walk<'a>(Vec<(&'a Node, usize)>);

impl<'a> Walk<'a> {
    /// Replaces the next node by its children, or moves it to `pages` if it is a leaf.
    fn open(&mut self, pages: &mut Vec<&'a Page>) {
        match self.0.pop() {
            Some((leaf, 0)) => pages.push(&leaf.page),
            Some((branch, height)) => {
                self.0.extend(branch.children.iter().rev().map(|child| (&**child, height - 1)))
            }
            None => {}
        }
    }
}

/// Returns the leaves of two trees, except for most of those that they share.
fn unshared<'a>(one: &'a Node, other: &'a Node) -> [Vec<&'a Page>; 2] {
    let (mut walks, mut pages) =
        ([one, other].map(|root| Walk(vec![(root, root.height())])), [Vec::new(), Vec::new()]);
    let last_key = |node: &'a Node| node.page.len().checked_sub(1).map(|index| node.page.key(index));
    loop {
        // The side that is behind goes on, so that both meet again at the next shared node.
        let order = match (walks[0].0.last(), walks[1].0.last()) {
            (Some((one, _)), Some((other, _))) if std::ptr::eq(*one, *other) => {
                walks.iter_mut().for_each(|walk| walk.0.truncate(walk.0.len() - 1));
                continue;
            }
            (Some((one, 0)), Some((other, 0))) => last_key(one).cmp(&last_key(other)),
            (Some((_, one)), Some((_, other))) => other.cmp(one),
            (Some(_), None) | (None, Some(_)) => Ordering::Equal,
            (None, None) => return pages,
        };
        for (side, is_behind) in [order.is_le(), order.is_ge()].into_iter().enumerate() {
            if is_behind {
                walks[side].open(&mut pages[side]);
            }
        }
    }
}

impl Rows {
    /// Returns the changes that turn other rows into these. No value of either may be empty.
    #[must_use]
    pub fn changes_since(&self, before: &Self) -> Self {
        let [mut old, mut new] =
            unshared(&before.root, &self.root).map(|pages| pages.into_iter().flat_map(Page::rows).peekable());
        let mut changes = Self::default();
        loop {
            let order = match (old.peek(), new.peek()) {
                (Some(one), Some(other)) => split_row(one).0.cmp(split_row(other).0),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => return changes,
            };
            let (was, is) = (old.next_if(|_| order.is_le()), new.next_if(|_| order.is_ge()));
            match (was.as_deref().map(split_row), is.as_deref().map(split_row)) {
                (Some((key, _)), None) => changes.set(key, Some(&[]), |_| ()),
                (was, Some(row)) if was != Some(row) => changes.set(row.0, Some(row.1), |_| ()),
                _ => {}
            }
        }
    }

    /// Writes and removes rows as `changes_since` has found.
    pub fn apply(&mut self, changes: &Self) {
        let mut scan = changes.scan(&[], None, false);
        while let Some((key, value)) = scan.next_row() {
            self.set(key, Some(value).filter(|it| !it.is_empty()), |_| ());
        }
    }
}
