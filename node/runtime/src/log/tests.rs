//! Log files: writing, rotation and reading back.

use super::*;
use bytes::Bytes;
use tempfile::TempDir;
use tokio::sync::mpsc;

/// Path of a log in a new directory.
fn log_file() -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("0.log");
    (dir, path)
}

async fn read(path: &Path, query: Query) -> String {
    let (out, mut chunks) = mpsc::channel::<Bytes>(64);
    follow(path, query, || false, out).await.unwrap();
    let mut all = Vec::new();
    while let Some(piece) = chunks.recv().await {
        all.extend_from_slice(&piece);
    }
    String::from_utf8(all).unwrap()
}

#[tokio::test]
async fn output_is_read_back_as_written_regardless_of_chunks() {
    let (_dir, path) = log_file();
    let mut writer = Writer::open(&path, 1 << 20, 5).unwrap();
    writer.write(Stream::Stdout, b"one\ntw").unwrap();
    writer.write(Stream::Stderr, b"err\n").unwrap();
    writer.write(Stream::Stdout, b"o\nno newline").unwrap();
    writer.finish(Stream::Stdout).unwrap();
    assert_eq!(read(&path, Query::default()).await, "one\nerr\ntwo\nno newline");
    let stderr = Query { stream: Some("stderr"), ..Query::default() };
    assert_eq!(read(&path, stderr).await, "err\n");
}

#[tokio::test]
async fn a_long_line_is_split_into_records_and_joined_when_read() {
    let (_dir, path) = log_file();
    let mut writer = Writer::open(&path, 1 << 20, 5).unwrap();
    let line = "x".repeat(3 * MAX_RECORD_BYTES + 5);
    writer.write(Stream::Stdout, format!("{line}\n").as_bytes()).unwrap();
    assert_eq!(fs::read_to_string(&path).unwrap().lines().count(), 4);
    assert_eq!(read(&path, Query::default()).await, format!("{line}\n"));
}

/// A log with nine lines, one per second from 00:00:00 on.
fn nine_lines() -> (TempDir, PathBuf) {
    let (dir, path) = log_file();
    let records: String =
        (0..9).map(|n| format!("2026-01-01T00:00:0{n}.000000000Z stdout F line {n}\n")).collect();
    fs::write(&path, records).unwrap();
    (dir, path)
}

#[tokio::test]
async fn tail_selects_the_last_lines() {
    let (_dir, path) = nine_lines();
    let tail = |lines| Query { tail: Some(lines), ..Query::default() };
    assert_eq!(read(&path, tail(2)).await, "line 7\nline 8\n");
    assert_eq!(read(&path, tail(0)).await, "");
}

#[tokio::test]
async fn since_omits_earlier_lines() {
    let (_dir, path) = nine_lines();
    let since = Some("2026-01-01T00:00:08Z".parse().unwrap());
    let query = Query { since, timestamps: true, ..Query::default() };
    assert_eq!(read(&path, query).await, "2026-01-01T00:00:08.000000000Z line 8\n");
}

#[tokio::test]
async fn the_byte_limit_truncates_the_output() {
    let (_dir, path) = nine_lines();
    let query = Query { limit_bytes: Some(8), ..Query::default() };
    assert_eq!(read(&path, query).await, "line 0\nl");
}

#[tokio::test]
async fn a_full_log_is_rotated_and_the_oldest_files_are_deleted() {
    let (_dir, path) = log_file();
    let mut writer = Writer::open(&path, 200, 3).unwrap();
    for number in 0..50 {
        writer.write(Stream::Stdout, format!("line {number}\n").as_bytes()).unwrap();
    }
    assert!(fs::metadata(&path).unwrap().len() <= 200);
    assert_eq!(rotated(&path).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_follower_continues_across_rotations() {
    let (_dir, path) = log_file();
    let mut writer = Writer::open(&path, 200, 100).unwrap();
    writer.write(Stream::Stdout, b"line 0\n").unwrap();
    let (out, mut chunks) = mpsc::channel::<Bytes>(64);
    let running = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(true));
    let (source, more) = (path.clone(), running.clone());
    let query = Query { follow: true, ..Query::default() };
    let follower = tokio::spawn(async move {
        let more = || more.load(std::sync::atomic::Ordering::Relaxed);
        follow(&source, query, more, out).await
    });
    // The first chunk shows that the follower has opened the first file.
    let mut all = chunks.recv().await.unwrap().to_vec();
    for number in 1..50 {
        writer.write(Stream::Stdout, format!("line {number}\n").as_bytes()).unwrap();
    }
    assert!(rotated(&path).len() > 5);
    running.store(false, std::sync::atomic::Ordering::Relaxed);
    while let Some(piece) = chunks.recv().await {
        all.extend_from_slice(&piece);
    }
    follower.await.unwrap().unwrap();
    let expected: String = (0..50).map(|number| format!("line {number}\n")).collect();
    assert_eq!(String::from_utf8(all).unwrap(), expected);
}
