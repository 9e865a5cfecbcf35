//! Compiles RocksDB from the sources of the crate `librocksdb-sys`, in a few large translation
//! units: its 340 files include mostly the same headers, which take longer to compile than the
//! files themselves.
//!
//! `librocksdb-sys` would compile the library itself if `.cargo/config.toml` did not set
//! `ROCKSDB_LIB_DIR`.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Translation units, with the path prefixes of their files. They take about the same time.
const UNITS: [(&str, &[&str]); 2] = [
    ("db", &["db/", "options/", "env/", "cache/"]),
    ("rest", &["file/", "logging/", "mem", "monitoring/", "port/", "t", "util/", "utilities/"]),
];
/// Definitions that RocksDB's own build detects on Linux with GCC or Clang.
const DEFINES: [&str; 10] = [
    "NDEBUG",
    "LZ4",
    "HAVE_ALIGNED_NEW",
    "HAVE_UINT128_EXTENSION",
    "OS_LINUX",
    "ROCKSDB_PLATFORM_POSIX",
    "ROCKSDB_LIB_IO_POSIX",
    "ROCKSDB_SCHED_GETCPU_PRESENT",
    "ROCKSDB_FALLOCATE_PRESENT",
    "ROCKSDB_RANGESYNC_PRESENT",
];

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    // Clippy builds and runs this script apart from `cargo build`, and links nothing.
    if cfg!(clippy) || env::var_os("ROCKSDB_LIB_DIR").is_none() {
        return;
    }
    let directory = |name: &str| PathBuf::from(env::var_os(name).expect("set by Cargo"));
    let sources = directory("DEP_ROCKSDB_CARGO_MANIFEST_DIR");
    let out = directory("OUT_DIR");
    let list = fs::read_to_string(sources.join("rocksdb_lib_sources.txt"))
        .expect("librocksdb-sys lists RocksDB's files");
    // `librocksdb-sys` has a complete version of this template.
    let mut files: Vec<&str> =
        list.lines().map(str::trim).filter(|file| *file != "util/build_version.cc").collect();
    let mut build = cc::Build::new();
    build
        .cpp(true)
        .std("c++20")
        .debug(false)
        .warnings(false)
        .flag("-w")
        .flag("-include")
        .flag("cstdint")
        .include(&sources)
        .include(sources.join("rocksdb"))
        .include(sources.join("rocksdb/include"))
        .include(directory("DEP_LZ4_INCLUDE"))
        .file(sources.join("build_version.cc"));
    for name in DEFINES {
        build.define(name, "1");
    }
    for (name, prefixes) in UNITS {
        let is_in = |file: &&str| prefixes.iter().any(|prefix| file.starts_with(prefix));
        let unit: Vec<&str> = files.extract_if(.., |file| is_in(&&**file)).collect();
        build.file(write_unit(&out.join(format!("{name}.cc")), &unit));
    }
    assert!(files.is_empty(), "files without a translation unit: {files:?}");
    let at_exit = out.join("at_exit.cc");
    fs::write(&at_exit, AT_EXIT).expect("OUT_DIR can be written");
    build.file(at_exit).compile("rocksdb");
    keep_globals(&out.join("librocksdb.a"));
}

/// Replaces `__cxa_atexit` for RocksDB's globals.
const AT_EXIT: &str =
    "extern \"C\" int rocksdb_at_exit(void (*)(void*), void*, void*) { return 0; }\n";

/// Keeps the library's globals until the process has ended. Otherwise `exit` destroys their locks
/// while other threads still close a database, which aborts the process.
fn keep_globals(library: &Path) {
    let mut objcopy = Command::new("objcopy");
    let done = objcopy.arg("--redefine-sym=__cxa_atexit=rocksdb_at_exit").arg(library).status();
    assert!(done.is_ok_and(|done| done.success()), "objcopy failed; it is in the package binutils");
}

/// Writes a translation unit that includes the given files.
fn write_unit<'a>(path: &'a Path, files: &[&str]) -> &'a Path {
    let text: String = files.iter().map(|file| format!("#include \"rocksdb/{file}\"\n")).collect();
    fs::write(path, text).expect("OUT_DIR can be written");
    path
}
