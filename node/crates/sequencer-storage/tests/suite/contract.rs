//! One suite for every disk. In: a sequence of calls on the public log. Checked: the results of the log, and the state that a second opening finds.
//! `FileDisk` runs on a real directory, `SimDisk` on its simulation. A full disk and failing operations are only simulated.

mod cuts;
mod disk;
mod durability;
mod formatting;
mod frames;
mod place;
mod saves;
mod snapshots;
