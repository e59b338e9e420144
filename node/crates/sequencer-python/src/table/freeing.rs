//! Frees large tables in a thread. That may take a second, during which a replica would answer nobody.

use super::Content;

const LARGE_BYTES: u64 = 4 << 20;

impl Drop for Content {
    fn drop(&mut self) {
        if self.rows.digest().bytes < LARGE_BYTES || self.rows.has_clone() {
            return;
        }
        let rows = std::mem::take(&mut self.rows);
        // A thread of its own also works in a copy of the process. If none starts, the rows are freed here.
        let _ = std::thread::Builder::new().name("freeing".into()).spawn(move || {
            // Most calls free only the pages that were written since a clone, and the next writes need as many.
            if rows.digest().bytes / 2 < rows.free() {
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
