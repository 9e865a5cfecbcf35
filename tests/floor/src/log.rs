//! The cheapest durable log: one sync for all waiting entries, in a file whose blocks are overwritten in a circle.

use crate::{Entry, MAX_BATCH_ENTRIES};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use tokio::sync::mpsc;

const FILE_BYTES: u64 = 16 << 20;
const PAGE_BYTES: usize = 4 << 10;

/// Creates the file and starts the thread that writes it.
pub(crate) fn open(dir: &Path) -> io::Result<mpsc::UnboundedSender<Entry>> {
    std::fs::create_dir_all(dir)?;
    let file = File::create(dir.join("log"))?;
    for at in (0..FILE_BYTES).step_by(PAGE_BYTES) {
        file.write_all_at(&[0; PAGE_BYTES], at)?;
    }
    file.sync_all()?;
    let (queue, entries) = mpsc::unbounded_channel();
    std::thread::spawn(move || write(&file, entries));
    Ok(queue)
}

fn write(file: &File, mut entries: mpsc::UnboundedReceiver<Entry>) -> io::Result<()> {
    let (mut batch, mut bytes, mut at) = (Vec::new(), Vec::new(), 0);
    while entries.blocking_recv_many(&mut batch, MAX_BATCH_ENTRIES) > 0 {
        bytes.clear();
        batch.iter().for_each(|(entry, _)| bytes.extend_from_slice(entry));
        if at + bytes.len() as u64 > FILE_BYTES {
            at = 0;
        }
        file.write_all_at(&bytes, at)?;
        file.sync_data()?;
        at += bytes.len() as u64;
        batch.drain(..).for_each(|(_, done)| _ = done.send(()));
    }
    Ok(())
}
