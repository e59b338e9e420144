//! Reports a test that this host cannot run, since cargo counts it as passed.

use std::fs::File;
use std::io::Write;

/// Prints the reason, and appends it to the file in which `make test` collects the skipped tests.
pub(crate) fn report(why: &str) {
    eprintln!("skipped: {why}");
    if let Some(path) = std::env::var_os("SUITE_SKIPPED") {
        let line = format!("{}\t{why}\n", std::thread::current().name().unwrap_or_default());
        let mut file = File::options().append(true).open(path).expect("the file of skipped tests");
        file.write_all(line.as_bytes()).expect("room for a line");
    }
}
