//! Named network namespaces, pinned by bind mounts like those of `ip netns`.
//!
//! A namespace is entered on a new thread that exits afterwards, because `setns` affects the
//! calling thread, and threads of the Tokio runtime must stay in their namespace.

use crate::Error;
use crate::link::{self, Netlink};
use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, setns, unshare},
};
use std::{fs, io, path::Path, thread};

/// Creates a network namespace and pins it with a bind mount at `path`. Its loopback interface is
/// up.
///
/// An existing namespace is kept.
pub async fn create(path: &Path) -> Result<(), Error> {
    if exists(path) {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent).map_err(Error::io("create directory", parent))?;
    }
    fs::File::create(path).map_err(Error::io("create file", path))?;
    let target = path.to_path_buf();
    let created = run_on_thread(move || -> Result<(), Error> {
        let failed = |errno: nix::Error| io::Error::from(errno);
        unshare(CloneFlags::CLONE_NEWNET)
            .map_err(failed)
            .map_err(Error::io("create network namespace", &target))?;
        let this_namespace = Path::new("/proc/thread-self/ns/net");
        mount(Some(this_namespace), &target, None::<&str>, MsFlags::MS_BIND, None::<&str>)
            .map_err(failed)
            .map_err(Error::io("bind network namespace to", &target))
    })
    .await;
    if let Err(error) = created {
        let _ = fs::remove_file(path);
        return Err(error);
    }
    set_up_loopback(path).await
}

/// Whether a namespace is mounted at `path`. A crash may leave an empty file there.
pub fn exists(path: &Path) -> bool {
    use nix::sys::statfs::{NSFS_MAGIC, statfs};
    statfs(path).is_ok_and(|stat| stat.filesystem_type() == NSFS_MAGIC)
}

/// Removes a namespace of [`create`]. Succeeds if it does not exist.
pub async fn remove(path: &Path) -> Result<(), Error> {
    match umount2(path, MntFlags::MNT_DETACH) {
        Ok(()) | Err(nix::Error::EINVAL | nix::Error::ENOENT) => {}
        Err(errno) => return Err(Error::io("unmount", path)(errno.into())),
    }
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Error::io("remove", path)(error))
        }
        _ => Ok(()),
    }
}

/// Runs blocking work on a new thread in the namespace at `path`, for example to open a socket
/// there.
pub async fn enter<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let path = path.to_path_buf();
    run_on_thread(move || {
        let file = fs::File::open(&path).map_err(Error::io("open", &path))?;
        setns(&file, CloneFlags::CLONE_NEWNET)
            .map_err(io::Error::from)
            .map_err(Error::io("enter network namespace", &path))?;
        Ok(work())
    })
    .await
}

/// Runs work on a new thread that exits afterwards.
async fn run_on_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let (result_sender, result) = tokio::sync::oneshot::channel();
    thread::Builder::new()
        .name("netns".into())
        .spawn(move || {
            let _ = result_sender.send(work());
        })
        .map_err(|_| Error::Thread)?;
    result.await.map_err(|_| Error::Thread)?
}

/// Brings up the loopback interface of a new namespace.
pub(crate) async fn set_up_loopback(path: &Path) -> Result<(), Error> {
    enter(path, || {
        link::block_on(async {
            let netlink = Netlink::open()?;
            let index = netlink.index("lo").await?;
            netlink.set_up(index).await
        })
    })
    .await?
}
