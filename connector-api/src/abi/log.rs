//! Carries the `tracing` events of a library, which has its own copy of that crate, into the daemon's log.

use super::{
    forward::{Destination, Forwarder},
    layout::{Log, Slice},
    sized::copied,
};
use std::sync::atomic::{AtomicBool, Ordering};
use tracing::{Level, Metadata, level_filters::LevelFilter};

/// Whether this copy of the crate is the daemon's. Forwarding its events would loop forever.
static IS_HOST: AtomicBool = AtomicBool::new(false);

static LOG: Log = Log { struct_size: size_of::<Log>() as u32, reserved: 0, write: Some(write) };

/// The table that the daemon offers.
pub(super) fn of_host() -> &'static Log {
    IS_HOST.store(true, Ordering::Relaxed);
    &LOG
}

unsafe extern "C" fn write(level: u32, module: Slice, message: Slice) {
    // The call can't return an error.
    let _ = super::guard::caught(|| {
        // SAFETY: the slices live as long as this call.
        let (module, message) = unsafe { (module.bytes(), message.bytes()) };
        let (module, message) = (String::from_utf8_lossy(module), String::from_utf8_lossy(message));
        match level {
            1 => tracing::error!(%module, "{message}"),
            2 => tracing::warn!(%module, "{message}"),
            3 => tracing::info!(%module, "{message}"),
            _ => tracing::debug!(%module, "{message}"),
        }
        Ok(())
    });
}

/// Makes the daemon's log the library's global subscriber, unless it has one.
///
/// # Safety
/// `log` is null or as the layout describes it.
pub(super) unsafe fn forward_to(log: *const Log) {
    if log.is_null() || IS_HOST.load(Ordering::Relaxed) {
        return;
    }
    // SAFETY: by contract.
    if let Ok(log) = unsafe { copied(log, size_of::<Log>()) } {
        let _ = tracing::subscriber::set_global_default(Forwarder(log));
    }
}

/// Forwards events down to `info`. The debug events of a connector's dependencies may hold credentials.
impl Destination for Log {
    fn max_level(&self) -> LevelFilter {
        LevelFilter::INFO
    }

    fn write(&self, metadata: &Metadata<'_>, line: &str) {
        let Some(write) = self.write else { return };
        let level = match *metadata.level() {
            Level::ERROR => 1,
            Level::WARN => 2,
            _ => 3,
        };
        // SAFETY: the table is valid forever, and the slices live as long as the call.
        unsafe { write(level, Slice::of(metadata.target().as_bytes()), Slice::of(line.as_bytes())) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    #[test]
    fn events_down_to_info_are_forwarded_with_their_fields() {
        static LINES: Mutex<Vec<(u32, String)>> = Mutex::new(Vec::new());
        unsafe extern "C" fn keep(level: u32, _: Slice, message: Slice) {
            // SAFETY: the slice lives as long as this call.
            let message = String::from_utf8_lossy(unsafe { message.bytes() }).into_owned();
            LINES.lock().unwrap().push((level, message));
        }
        tracing::subscriber::with_default(Forwarder(Log { write: Some(keep), ..LOG }), || {
            tracing::warn!(slot = "s", rows = 3, "slot is {}", "lost");
            tracing::debug!("a detail");
        });
        assert_eq!(*LINES.lock().unwrap(), [(2, "slot is lost slot=s rows=3".to_owned())]);
    }
}
