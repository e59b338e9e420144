//! Separate network and mounts for a test: namespaces of its thread, and of all threads and programs that this thread starts.

use std::path::Path;
use std::process::Command;
use std::sync::Mutex;

use rustix::thread::{UnshareFlags, unshare_unsafe};

static INSTALLING: Mutex<()> = Mutex::new(());

/// A network namespace with rules for lost packets.
pub(crate) struct Network(());

impl Network {
    /// Moves this thread into a network namespace with nothing but loopback. Returns `None` and prints the reason where rights or programs are missing; in
    /// continuous integration that is a failure.
    pub(crate) fn enter() -> Option<Self> {
        let mut programs = [("ip", "iproute2"), ("nft", "nftables")].into_iter();
        // Tests run at the same time, but only one `apt-get` can.
        let installing = INSTALLING.lock();
        let missing = programs.find(|(program, package)| !(is_there(program) || is_ci() && install(package)));
        drop(installing);
        let flags = UnshareFlags::NEWNET | UnshareFlags::NEWNS;
        let why = match missing {
            Some((program, package)) => format!("{program} is missing: `apt-get install {package}`"),
            // SAFETY: the call does not unshare file descriptors.
            None => match unsafe { unshare_unsafe(flags) } {
                Ok(()) => {
                    sh("mount --make-rprivate / && ip link set lo up");
                    sh(
                        "nft add table inet test && nft 'add chain inet test loss { type filter hook input priority 0; }'",
                    );
                    return Some(Self(()));
                }
                Err(error) => format!("no network of its own, which takes root: {error}"),
            },
        };
        assert!(!is_ci(), "{why}");
        crate::skipped::report(&why);
        None
    }

    /// Drops packets that match `what` from now on, without notice to either side; all packets if `what` is empty.
    pub(crate) fn lose(&self, what: &str) {
        sh(&format!("nft add rule inet test loss {what} drop"));
    }

    /// Stops dropping packets.
    pub(crate) fn heal(&self) {
        sh("nft flush chain inet test loss");
    }

    /// Drops all packets of the established connections to a port, in both directions; new connections work. Returns the number of affected connections.
    pub(crate) fn forget_connections_to(&self, port: u16) -> usize {
        let table = std::fs::read_to_string("/proc/thread-self/net/tcp").expect("the connections");
        let port_of = |field: &str| {
            let (_, port) = field.rsplit_once(':').expect("an address and a port");
            u16::from_str_radix(port, 16).expect("a number")
        };
        let fields = table.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
        // State 1 means an established connection.
        let from: Vec<u16> = fields
            .filter(|fields| fields[3] == "01" && port_of(fields[2]) == port)
            .map(|fields| port_of(fields[1]))
            .collect();
        for port in &from {
            self.lose(&format!("tcp sport {port}"));
            self.lose(&format!("tcp dport {port}"));
        }
        from.len()
    }
}

/// Replaces the file at `path` by one with this text, for the threads of this test only.
pub(crate) fn replace_file(directory: &Path, path: &str, text: &str) {
    let file = directory.join(path.replace('/', "-"));
    std::fs::write(&file, text).expect("a file");
    sh(&format!("mount --bind {} $(readlink -f {path})", file.display()));
}

fn is_ci() -> bool {
    std::env::var("CI").is_ok_and(|ci| ci == "true")
}

fn is_there(program: &str) -> bool {
    run("sh", &["-c", &format!("PATH=$PATH:/usr/sbin:/sbin command -v {program} >/dev/null")])
}

fn install(package: &str) -> bool {
    run("apt-get", &["update", "-qq"]) && run("apt-get", &["install", "-qq", "-y", package])
}

fn run(program: &str, arguments: &[&str]) -> bool {
    Command::new(program).args(arguments).status().is_ok_and(|status| status.success())
}

fn sh(line: &str) {
    assert!(run("sh", &["-c", &format!("PATH=$PATH:/usr/sbin:/sbin; {line}")]), "{line}");
}
