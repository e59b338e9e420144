//! Frees large tables in a thread. That may take a second, during which a replica would answer nobody.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::Content;

const LARGE_BYTES: u64 = 4 << 20;
/// While a clone lives on, its writer allocates from the same heap, and glibc makes it sort all that was freed since its
/// last call. So the thread pauses behind so many pages.
const PAGES_IN_SLICE: u32 = 128;
const PAUSE: Duration = Duration::from_millis(1);
/// The pauses end so long after the drop, so that clones never pile up.
const PAUSES_MAX: Duration = Duration::from_secs(3);

/// Of two clones, the second is then freed whole. A copy of the process may find this locked, and then frees nothing.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

impl Drop for Content {
    fn drop(&mut self) {
        if self.rows.digest().bytes < LARGE_BYTES || self.rows.has_clone() {
            return;
        }
        let (rows, dropped) = (std::mem::take(&mut self.rows), Instant::now());
        // A thread of its own also works in a copy of the process. If none starts, the rows are freed here.
        let _ = std::thread::Builder::new().name("freeing".into()).spawn(move || {
            let (_turn, mut has_clone, mut pages) = (ONE_AT_A_TIME.lock(), false, 0_u32);
            rows.free(|is_kept| {
                has_clone |= is_kept;
                pages += u32::from(!is_kept);
                if has_clone && pages >= PAGES_IN_SLICE && dropped.elapsed() < PAUSES_MAX {
                    pages = 0;
                    std::thread::park_timeout(PAUSE);
                }
            });
            // Otherwise only the pages that were written since the clone are free, and the next writes need as many.
            if !has_clone {
                return_memory();
            }
        });
    }
}

/// glibc keeps free pages for the thread that has allocated them, but the next table is loaded by another one.
fn return_memory() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        // SAFETY: glibc declares it so, and any thread may call it with any size.
        unsafe extern "C" {
            safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
        }
        malloc_trim(0);
    }
}
