//! Lets a disk job wait briefly for more work.

use parking_lot::{Condvar, Mutex};

use crate::time::Duration;

/// Blocks one disk job until the gate is opened or a timeout passes; see [`crate::Disk::wait_at`]. A new gate is
/// closed.
#[derive(Debug, Default)]
pub struct Gate {
    open: Mutex<bool>,
    opened: Condvar,
}

impl Gate {
    /// Releases the waiting job, or the next one that waits.
    pub fn open(&self) {
        *self.open.lock() = true;
        self.opened.notify_one();
    }

    /// Makes the next job wait again.
    pub fn close(&self) {
        *self.open.lock() = false;
    }

    /// Blocks the thread until the gate is open, at most for `limit`.
    pub(super) fn wait(&self, limit: Duration) {
        let mut open = self.open.lock();
        if !*open {
            self.opened.wait_while_for(&mut open, |open| !*open, limit);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn only_a_closed_gate_blocks_until_its_limit() {
        let gate = Gate::default();
        gate.wait(Duration::from_millis(1));
        gate.open();
        gate.wait(Duration::from_secs(3600));
        gate.close();
        gate.wait(Duration::from_millis(1));
    }

    #[test]
    fn opening_wakes_the_waiter() {
        let gate = Arc::new(Gate::default());
        let opener = Arc::clone(&gate);
        let thread = crate::thread::spawn("gate", move || opener.open()).unwrap();
        gate.wait(Duration::from_secs(3600));
        thread.join().unwrap();
    }
}
