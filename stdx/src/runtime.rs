//! The tokio runtime of a process.

use std::io;
use tokio::runtime::Runtime;

/// Creates a runtime with a thread for each processor.
pub fn new() -> io::Result<Runtime> {
    Runtime::new()
}

/// Has no effect; for callers written against 0.1.0.
#[deprecated(note = "the runtime doesn't adapt to the load")]
pub fn report_waiting(_requests: usize) {}
