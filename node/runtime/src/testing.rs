//! Isolation of tests that would delete or overwrite files of the machine if the code were wrong.

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

const NONE: Option<&str> = None;

/// Runs a test with a temporary directory, in a mount namespace that ends with it. Needs root.
pub(crate) fn in_mount_namespace(test: impl FnOnce(&Path) + Send) {
    requirements::require!(Root);
    let dir = tempfile::tempdir().unwrap();
    let isolated = || {
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE).unwrap();
        test(dir.path());
    };
    std::thread::scope(|scope| scope.spawn(isolated).join().unwrap());
}

/// Runs a test whose root directory is a small tmpfs, so that neither `..` nor an absolute path
/// reaches a file of the machine. Its argument is an empty directory. Needs root.
pub(crate) fn in_sandbox(test: impl FnOnce(&Path) + Send) {
    in_mount_namespace(|root| {
        let tmpfs = Some("tmpfs");
        mount(tmpfs, root, tmpfs, MsFlags::MS_NODEV, Some("size=8m")).unwrap();
        for dir in ["proc/self", "sandbox"] {
            fs::create_dir_all(root.join(dir)).unwrap();
        }
        // Only this thread's entry: that of any other one has a link to the machine's root.
        let (own, flags) = (Some("/proc/thread-self"), MsFlags::MS_BIND);
        mount(own, &root.join("proc/self"), NONE, flags, NONE).unwrap();
        symlink("self", root.join("proc/thread-self")).unwrap();
        nix::unistd::chroot(root).unwrap();
        nix::unistd::chdir("/").unwrap();
        test(Path::new("/sandbox"));
    });
}
