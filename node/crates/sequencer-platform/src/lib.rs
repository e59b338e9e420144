//! The system calls that differ between Linux and macOS. Each function takes Linux's shortcut if [`has_shortcuts`], and a portable way otherwise. The only
//! other code for one system is `sequencer_storage::local_readers`, which is a shortcut as a whole.
//!
//! Syncs are not here: `File::sync_all` and `File::sync_data` use `F_FULLFSYNC` on macOS, whose `fsync` leaves the data in the drive's cache. `clippy.toml`
//! bans the raw calls.

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!(
    "Only Linux and macOS are supported. On Windows, use the dev container: docs/guides/laptop.md"
);

use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use rustix::net::sockopt;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Returns from the function with this value if the process has Linux's shortcuts. Other systems do not compile the value.
macro_rules! shortcut {
    ($value:expr) => {
        #[cfg(target_os = "linux")]
        if has_shortcuts() {
            return $value;
        }
    };
}

/// Whether this is Linux, and `SEQUENCER_PORTABLE=1` does not select the ways of other systems.
#[inline]
pub fn has_shortcuts() -> bool {
    static IS_PORTABLE: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os("SEQUENCER_PORTABLE").is_some_and(|value| value == "1"));
    cfg!(target_os = "linux") && !*IS_PORTABLE
}

/// Returns a UUID that changes when the host restarts, as text.
///
/// # Errors
/// The system does not report it.
pub fn read_boot_id() -> io::Result<String> {
    #[cfg(target_os = "linux")]
    return std::fs::read_to_string(BOOT_ID);
    #[cfg(target_os = "macos")]
    {
        let (name, mut text) = (std::ffi::CString::new(BOOT_ID)?, [0u8; 64]);
        let (into, mut length) = (text.as_mut_ptr().cast(), text.len());
        // SAFETY: the name ends with a zero, and the kernel writes at most `length` bytes to `into`.
        if unsafe { libc::sysctlbyname(name.as_ptr(), into, &mut length, std::ptr::null_mut(), 0) } != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(String::from_utf8_lossy(&text).trim_end_matches('\0').to_owned())
    }
}

/// The file or the kernel variable that [`read_boot_id`] reads.
pub const BOOT_ID: &str =
    if cfg!(target_os = "linux") { "/proc/sys/kernel/random/boot_id" } else { "kern.bootsessionuuid" };

/// Raises the limit of open files of this process to the maximum. If the system refuses, the present limit stays.
pub fn raise_descriptor_limit() {
    /// macOS reports no maximum, but may refuse more than this.
    const OPEN_MAX: u64 = 10_240;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });
    if current != maximum && raise(maximum).is_err() && current.is_some_and(|current| current < OPEN_MAX) {
        let _refused = raise(Some(OPEN_MAX));
    }
}

/// Gives an empty file this size, and reserves its blocks. Returns false if the system cannot: the caller then writes zeros.
///
/// # Errors
/// The disk is full, or has failed.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn reserve_space(file: &File, bytes: u64) -> io::Result<bool> {
    shortcut!({
        use rustix::fs::{FallocateFlags, fallocate};
        use rustix::io::{Errno, retry_on_intr};
        match retry_on_intr(|| fallocate(file, FallocateFlags::empty(), 0, bytes)) {
            Ok(()) => Ok(true),
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(false),
            Err(error) => Err(error.into()),
        }
    });
    Ok(false)
}

/// Whether the file's system is known to overwrite reserved blocks in place, so that a write needs no free space.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn overwrites_in_place(file: &File) -> bool {
    shortcut!({
        /// Magic numbers of ext4, XFS and tmpfs; see statfs(2).
        const IN_PLACE: [u32; 3] = [0xEF53, 0x5846_5342, 0x0102_1994];
        rustix::fs::fstatfs(file).is_ok_and(|system| IN_PLACE.contains(&(system.f_type as u32)))
    });
    false
}

/// Hints that a part of a file need not stay in the page cache.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn forget_cached(file: &File, offset: u64, bytes: u64) {
    shortcut!({
        let _ignored = rustix::fs::fadvise(file, offset, bytes.try_into().ok(), rustix::fs::Advice::DontNeed);
    });
}

/// Returns the address of a Unix socket that needs no file; `None` if the system has no such sockets.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn abstract_address(name: &str) -> Option<SocketAddr> {
    shortcut!(<SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name).ok());
    None
}

/// Whether the other end of a Unix socket is known to run as the user of this process.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn is_same_user(stream: &impl AsFd) -> bool {
    shortcut!({
        use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
        getsockopt(stream, PeerCredentials)
            .is_ok_and(|peer| peer.uid() == rustix::process::geteuid().as_raw())
    });
    false
}

/// Writes to a socket of mio. A closed connection raises no SIGPIPE.
///
/// # Errors
/// Same as `writev`.
#[inline]
pub fn send(socket: impl AsFd, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    // Unlike `writev`, this skips the checks for files.
    #[cfg(target_os = "linux")]
    return Ok(rustix::net::sendmsg(
        socket,
        slices,
        &mut Default::default(),
        rustix::net::SendFlags::NOSIGNAL,
    )?);
    // mio sets `SO_NOSIGPIPE`, and accepted sockets inherit it.
    #[cfg(target_os = "macos")]
    Ok(rustix::io::writev(socket, slices)?)
}

/// Makes TCP close a connection whose other host has been silent for `limit`. Probes begin after `idle`, and repeat at `interval`.
///
/// The portable way limits only idle connections. With unacknowledged bytes, the system's own limit applies.
///
/// # Errors
/// The connection is closed already.
pub fn close_when_gone(
    stream: impl AsFd,
    idle: Duration,
    interval: Duration,
    limit: Duration,
) -> io::Result<()> {
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, idle)?;
    sockopt::set_tcp_keepintvl(&stream, interval)?;
    shortcut!(Ok(sockopt::set_tcp_user_timeout(&stream, limit.as_millis() as u32)?));
    Ok(sockopt::set_tcp_keepcnt(&stream, (limit - idle).div_duration_f32(interval) as u32)?)
}

/// Lets the waits of this thread end on time. By default, Linux may end them 50 µs late.
pub fn sharpen_timers() {
    shortcut!({
        let _refused = rustix::thread::set_current_timer_slack(std::num::NonZeroU64::new(1000));
    });
}

/// Waits for the descriptor of a poll if the poll itself would round the timeout; returns the timeout that is left for the poll.
///
/// `epoll_wait` counts in milliseconds, and `kevent` in nanoseconds. An interruption only ends the wait early.
#[inline]
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn wait_finely(poll: BorrowedFd<'_>, timeout: Duration) -> Duration {
    shortcut!({
        use rustix::event::{PollFd, PollFlags, Timespec};
        let limit = Timespec::try_from(timeout).unwrap_or_default();
        let _ready = rustix::event::poll(&mut [PollFd::from_borrowed_fd(poll, PollFlags::IN)], Some(&limit));
        Duration::ZERO
    });
    timeout
}

/// Opens the scheduler's statistics of this thread. Their second number is the time that it has waited for a core, in nanoseconds.
pub fn open_scheduler_statistics() -> Option<File> {
    shortcut!(File::open("/proc/thread-self/schedstat").ok());
    None
}
