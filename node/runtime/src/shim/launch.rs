//! Runs the OCI runtime that starts a container, and returns the container's output streams.

use super::Settings;
use super::pty::Pty;
use nix::fcntl::OFlag;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::net::unix::pipe::Receiver;

const PID_FILE: &str = "pid";

/// Output of a container.
pub(super) enum Streams {
    Pipes { stdout: Receiver, stderr: Receiver },
    Terminal(Pty),
}

/// Creates a pipe that the container may open again, as `/dev/stdout`. Returns its ends for reading and writing.
pub(super) fn pipe(settings: &Settings) -> io::Result<(OwnedFd, OwnedFd)> {
    let (read, write) = nix::unistd::pipe2(OFlag::O_CLOEXEC)?;
    if let Some(staged) = &settings.staged_mounts {
        std::os::unix::fs::fchown(&read, Some(staged.root_id), Some(staged.root_id))?;
    }
    Ok((read, write))
}

/// Starts the container. `stdin` is for one without a terminal.
pub(super) async fn launch(settings: &Settings, stdin: Stdio) -> io::Result<Streams> {
    if settings.tty {
        // Paths of sockets are limited to 108 bytes.
        let dir = File::open(&settings.bundle)?;
        let path = PathBuf::from(format!(
            "/proc/{}/fd/{}/console.sock",
            std::process::id(),
            dir.as_raw_fd()
        ));
        let listener = UnixListener::bind(&path)?;
        listener.set_nonblocking(true)?;
        run(settings, Some(&path), [(); 3].map(|()| Stdio::null())).await?;
        return Pty::receive(&listener.accept()?.0).map(Streams::Terminal);
    }
    let (stdout, stderr) = (pipe(settings)?, pipe(settings)?);
    run(settings, None, [stdin, stdout.1.into(), stderr.1.into()]).await?;
    Ok(Streams::Pipes {
        stdout: Receiver::from_owned_fd(stdout.0)?,
        stderr: Receiver::from_owned_fd(stderr.0)?,
    })
}

async fn run(settings: &Settings, console: Option<&Path>, stdio: [Stdio; 3]) -> io::Result<()> {
    let (cli, bundle) = (settings.cli(), &settings.bundle);
    let spawn = || cli.run(&settings.id, bundle, &bundle.join(PID_FILE), console, stdio);
    let child = match &settings.staged_mounts {
        None => spawn()?,
        Some(staged) => {
            let executor = tokio::runtime::Handle::current();
            let in_namespace = || {
                let _context = executor.enter();
                staged.enter().and_then(|()| spawn())
            };
            let spawned = std::thread::scope(|scope| scope.spawn(in_namespace).join());
            spawned.map_err(|_| io::Error::other("the mount thread panicked"))??
        }
    };
    cli.until_started(child, bundle).await
}

/// Reads the pid file of the OCI runtime.
pub(super) fn read_pid(settings: &Settings) -> io::Result<i32> {
    let text = std::fs::read_to_string(settings.bundle.join(PID_FILE))?;
    let pid = text.trim().parse().ok().filter(|pid| *pid > 0);
    pid.ok_or_else(|| io::Error::other(format!("invalid pid file: {text:?}")))
}
