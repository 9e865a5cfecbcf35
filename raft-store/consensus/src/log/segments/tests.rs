//! Segments on a real file system: against a model, and after every kind of damage.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tempfile::TempDir;

use super::*;

fn create() -> (TempDir, Segments) {
    let dir = tempfile::tempdir().unwrap();
    Segments::create(dir.path()).unwrap();
    let log = open(&dir).unwrap();
    (dir, log)
}

fn open(dir: &TempDir) -> io::Result<Segments> {
    Segments::open(dir.path(), Arc::new(File::open(dir)?))
}

fn key(index: u64) -> Vec<u8> {
    [&b"l"[..], &index.to_be_bytes()].concat()
}

fn put(index: u64, value: &[u8]) -> Write {
    Write::Put(key(index), value.to_vec())
}

fn values(log: &Segments) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    let mut add = |value: &[u8]| {
        all.push(value.to_vec());
        Ok(true)
    };
    log.visit(b"l", b"m", &mut add).unwrap();
    all.extend(log.index.lock().notes.values().cloned());
    all
}

fn end(log: &Segments) -> usize {
    log.tail.as_ref().unwrap().lock().end.try_into().unwrap()
}

fn sorted_numbers(dir: &TempDir) -> Vec<u64> {
    let mut numbers = numbers(dir.path()).unwrap();
    numbers.sort_unstable();
    numbers
}

/// A log with a vote and the entries 1 to 3, each of which fills the segment of its number. The tail is 4.
fn four_segments() -> (TempDir, Segments) {
    let (dir, log) = create();
    log.append(&[Write::Put(b"mvote".into(), b"7".into())]).unwrap();
    for index in 1..=3 {
        log.append(&[put(index, &vec![1; SEGMENT_BYTES.try_into().unwrap()])]).unwrap();
    }
    log.append(&[]).unwrap();
    (dir, log)
}

#[test]
fn random_changes_read_back_like_a_map_across_restarts() {
    let mut random = StdRng::seed_from_u64(1);
    let (dir, mut log) = create();
    let mut model: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
    let (mut first, mut next) = (0, 0);
    for step in 0..400_u32 {
        let mut writes = vec![Write::Put(vec![b'm', random.random()], step.to_be_bytes().into())];
        match random.random_range(0..10) {
            0 => {
                first = random.random_range(first..=next);
                writes.push(Write::DeleteRange(key(0), key(first)));
            }
            1 => {
                let kept = random.random_range(first..=next);
                writes.extend((kept..next).map(|index| Write::Delete(key(index))));
                next = kept;
            }
            _ => {
                let length = 1 << random.random_range(0..22);
                writes.push(put(next, &vec![random.random(); length]));
                next += 1;
            }
        }
        log.append(&writes).unwrap();
        for write in writes {
            match write {
                Write::Put(key, value) => drop(model.insert(key, value)),
                Write::Delete(key) => drop(model.remove(&key)),
                Write::DeleteRange(from, to) => model.retain(|key, _| *key < from || *key >= to),
            }
        }
        if step % 20 == 19 {
            assert!(values(&log).iter().eq(model.values()), "step {step}");
            drop(log);
            log = open(&dir).unwrap();
            assert!(values(&log).iter().eq(model.values()), "step {step}, opened again");
        }
    }
    assert!(sorted_numbers(&dir)[0] > 2, "segments were created and deleted");
}

#[test]
fn small_writes_leave_the_length_of_the_file_unchanged() {
    let (dir, log) = create();
    let length = || fs::metadata(dir.path().join(name(1))).unwrap().len();
    log.append(&[put(0, b"a")]).unwrap();
    let padded = length();
    (1..20).for_each(|index| log.append(&[put(index, &[7; 5000])]).unwrap());
    assert_eq!(length(), padded);
}

#[test]
fn a_last_frame_with_any_part_missing_is_cut_off() {
    let (dir, log) = create();
    log.append(&[put(0, b"kept")]).unwrap();
    let start = end(&log);
    log.append(&[put(1, b"torn"), put(2, b"too")]).unwrap();
    let (stop, path) = (end(&log), dir.path().join(name(1)));
    drop(log);
    let whole = fs::read(&path).unwrap()[..stop + 100].to_vec();
    for at in (start..stop).filter(|at| whole[*at] != 0) {
        for lost in [start..at + 1, at..stop] {
            let mut bytes = whole.clone();
            bytes[lost].fill(0);
            fs::write(&path, bytes).unwrap();
            assert_eq!(values(&open(&dir).unwrap()), [b"kept"], "byte {at}");
        }
    }
    open(&dir).unwrap().append(&[put(1, b"next")]).unwrap();
    assert_eq!(values(&open(&dir).unwrap()), [b"kept", b"next"]);
}

#[test]
fn damage_to_any_byte_before_the_last_frame_is_refused() {
    let (dir, log) = create();
    log.append(&[Write::Put(b"mvote".into(), b"7".into())]).unwrap();
    let (last, path) = (end(&log), dir.path().join(name(1)));
    log.append(&[put(0, b"a")]).unwrap();
    let whole = fs::read(&path).unwrap()[..end(&log) + 100].to_vec();
    drop(log);
    for at in 0..last {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        fs::write(&path, &bytes).unwrap();
        let error = open(&dir).unwrap_err().to_string();
        assert!(error.starts_with("segment 1 of the log is corrupt"), "byte {at}: {error}");
        assert_eq!(fs::read(&path).unwrap(), bytes, "the file is left as it is");
    }
}

#[test]
fn frames_within_a_torn_value_are_not_taken_for_the_logs() {
    let (dir, log) = create();
    log.append(&[put(0, b"kept")]).unwrap();
    let (start, path) = (end(&log), dir.path().join(name(1)));
    log.append(&[put(1, &fs::read(&path).unwrap()[..start])]).unwrap();
    drop(log);
    File::options().write(true).open(path).unwrap().write_all_at(&[0; 12], start as u64).unwrap();
    assert_eq!(values(&open(&dir).unwrap()), [b"kept"]);
}

#[test]
fn an_entry_that_is_damaged_while_the_log_is_open_is_not_returned() {
    let (dir, log) = create();
    log.append(&[put(0, b"entry")]).unwrap();
    let file = File::options().write(true).open(dir.path().join(name(1))).unwrap();
    file.write_all_at(b"!", end(&log) as u64 - 1).unwrap();
    assert!(log.last(&key(0)).unwrap_err().to_string().contains("is corrupt"));
}

#[test]
fn a_purge_deletes_segments_and_keeps_notes_and_readers() {
    let (dir, log) = four_segments();
    let reader = Segments::open_read_only(dir.path()).unwrap();
    let second = fs::read(dir.path().join(name(2))).unwrap();
    log.append(&[Write::DeleteRange(key(0), key(3))]).unwrap();
    drop(log);
    assert_eq!(sorted_numbers(&dir), [3, 4]);
    assert_eq!(values(&reader).len(), 4);
    // As after a crash in which one deletion was lost.
    fs::write(dir.path().join(name(2)), second).unwrap();
    let log = open(&dir).unwrap();
    assert_eq!(sorted_numbers(&dir), [3, 4]);
    assert_eq!(values(&log).len(), 2);
    assert_eq!(log.get(b"mvote").unwrap().unwrap(), b"7");
}

#[test]
fn an_older_segment_that_is_missing_or_short_is_refused() {
    let (dir, log) = four_segments();
    drop(log);
    let third = File::options().write(true).open(dir.path().join(name(3))).unwrap();
    third.set_len(SEGMENT_BYTES).unwrap();
    assert!(open(&dir).unwrap_err().to_string().starts_with("segment 3 of the log is corrupt"));
    fs::remove_file(dir.path().join(name(1))).unwrap();
    assert!(open(&dir).unwrap_err().to_string().contains("0000000001.segment: No such file"));
}

#[test]
fn damage_before_a_purge_that_does_not_repeat_the_notes_is_refused() {
    let (dir, log) = create();
    log.append(&[put(0, b"a"), Write::Put(b"mvote".into(), b"7".into())]).unwrap();
    let vote = end(&log) as u64 - 1;
    log.append(&[put(1, b"b")]).unwrap();
    let mut tail = log.tail.unwrap().into_inner();
    tail.write(1, &[Write::DeleteRange(key(0), key(1))]).unwrap();
    tail.segment.file.write_all_at(b"!", vote).unwrap();
    assert!(open(&dir).unwrap_err().to_string().contains("is corrupt"));
}
