//! Faults that only the simulated disk can produce: full disks, failing operations, lost files, damaged records, and frames of newer versions.

mod disk_errors;
mod kit;
mod records;
mod segments;
mod snapshots;
