//! User namespaces of pods (`hostUsers: false`).
//!
//! Root of such a pod has power only over the namespaces that its user namespace *owns*: those that a process in it has
//! created. A process with several threads can't enter one, so the shim's program creates them as a short-lived
//! *holder*, while the agent pins them:
//!
//! 1. The user and network namespaces, which last as long as the pod's address.
//! 2. For each sandbox, the IPC and UTS namespaces, and the process namespace if the containers share one.

use crate::error::Doing;
use crate::{Error, IdRange, Result, mounts};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::{self, Gid, Uid};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

/// First argument of a holder, which may become the pause process. A second one is the user namespace to enter.
pub(crate) const HOLDER_ARGUMENT: &str = "--pause-in-user-namespace";

/// Path at which the user namespace that owns a network namespace is pinned.
pub fn owner_of(netns: &Path) -> PathBuf {
    netns.with_added_extension("user")
}

/// Creates and pins a user namespace and a network namespace in it. Blocking.
pub(crate) fn create(shim: &[String], netns: &Path, ids: IdRange) -> Result<()> {
    let holder = Holder::start(shim, None)?;
    for map in ["uid_map", "gid_map"] {
        let line = format!("0 {} {}", ids.first, ids.length);
        fs::write(holder.file(map), &line).doing(|| format!("write {line:?} to {map}"))?;
    }
    pin(&holder.file("ns/user"), &owner_of(netns))?;
    pin(&holder.file("ns/net"), netns)
}

/// Keeps a namespace alive by a bind mount, in place of an earlier one.
pub(crate) fn pin(namespace: &Path, target: &Path) -> Result<()> {
    let bind = || -> io::Result<()> {
        fs::create_dir_all(stdx::file::parent(target))?;
        mounts::unmount(target)?;
        File::create(target)?;
        Ok(mount(Some(namespace), target, None::<&str>, MsFlags::MS_BIND, None::<&str>)?)
    };
    bind().doing(|| format!("bind a namespace to {}", target.display()))
}

/// A process in new namespaces. It exits at the end of its input.
pub(crate) struct Holder {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Holder {
    /// Starts a holder in a pinned or a new user namespace. Blocking.
    pub(crate) fn start(shim: &[String], user: Option<&Path>) -> Result<Self> {
        let [program, args @ ..] = shim else {
            return Err(Error::Invalid("no shim command configured".into()));
        };
        let mut command = Command::new(program);
        command.args(args).arg(HOLDER_ARGUMENT).args(user).current_dir("/");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn().doing(|| format!("start {program}"))?;
        let output = BufReader::new(child.stdout.take().expect("piped above"));
        let mut holder = Self { child, output };
        holder.read_pid().doing(|| "create the namespaces of `hostUsers: false`".into())?;
        Ok(holder)
    }

    /// A file of the process in `/proc`.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.child.id()).into()
    }

    /// Starts a pause process in a new process namespace. Returns its id.
    pub(crate) fn start_pause(mut self) -> Result<u32> {
        let asked = self.child.stdin.as_mut().expect("piped at the start").write_all(b"\n");
        asked.and_then(|()| self.read_pid()).doing(|| "start the pause process".into())
    }

    /// Reads a response: a process id, or the text of an error.
    fn read_pid(&mut self) -> io::Result<u32> {
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        line.trim().parse().map_err(|_| io::Error::other(line.trim()))
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        // Closes its input first.
        let _ = self.child.wait();
    }
}

/// Runs as holder. Returns whether this process has to go on as pause process.
pub(crate) fn hold(user: Option<&Path>) -> bool {
    let run = || -> io::Result<bool> {
        let report = || writeln!(io::stdout(), "{}", fs::read_link("/proc/self")?.display());
        // Root of the pod must not trace this process, which sees the node's files. An `execve` would undo this.
        nix::sys::prctl::set_dumpable(false)?;
        if let Some(user) = user {
            setns(File::open(user)?, CloneFlags::CLONE_NEWUSER)?;
            unistd::setgroups(&[])?;
            unistd::setgid(Gid::from_raw(0))?;
            unistd::setuid(Uid::from_raw(0))?;
            // A change of the user resets it to `fs.suid_dumpable`.
            nix::sys::prctl::set_dumpable(false)?;
            unshare(CloneFlags::CLONE_NEWIPC | CloneFlags::CLONE_NEWUTS)?;
        } else {
            unshare(CloneFlags::CLONE_NEWUSER | CloneFlags::CLONE_NEWNET)?;
        }
        report()?;
        if io::stdin().read_line(&mut String::new())? == 0 {
            return Ok(false);
        }
        unshare(CloneFlags::CLONE_NEWPID)?;
        unistd::daemon(true, true)?;
        report().map(|()| true)
    };
    run().inspect_err(|error| drop(writeln!(io::stdout(), "{error}"))).unwrap_or(false)
}
