//! Pseudo-terminals.

use crate::session::Size;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::pty::Winsize;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use rustix::termios;
use std::io;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::process::Stdio;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The master side of a pseudo-terminal. Clones share it.
#[derive(Clone)]
pub struct Pty {
    fd: Arc<AsyncFd<OwnedFd>>,
}

/// The slave side: standard streams of the process.
pub struct Slave(OwnedFd);

impl Pty {
    /// Opens a new pseudo-terminal.
    pub fn open(size: Option<Size>) -> io::Result<(Self, Slave)> {
        let size = size.map(|size| Winsize {
            ws_row: size.height,
            ws_col: size.width,
            ws_xpixel: 0,
            ws_ypixel: 0,
        });
        let pair = nix::pty::openpty(size.as_ref(), None)?;
        for fd in [&pair.master, &pair.slave] {
            fcntl(fd, FcntlArg::F_SETFD(nix::fcntl::FdFlag::FD_CLOEXEC))?;
        }
        Ok((Self::new(pair.master)?, Slave(pair.slave)))
    }

    /// Takes the terminal that an OCI runtime has sent to its console socket.
    pub(super) fn receive(socket: &std::os::unix::net::UnixStream) -> io::Result<Self> {
        let (mut name, mut space) = ([0; 256], [0; rustix::cmsg_space!(ScmRights(1))]);
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let flags = RecvFlags::CMSG_CLOEXEC | RecvFlags::DONTWAIT;
        recvmsg(socket, &mut [io::IoSliceMut::new(&mut name)], &mut control, flags)?;
        let master = control.drain().find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut files) => files.next(),
            _ => None,
        });
        Self::new(master.ok_or_else(|| io::Error::other("the OCI runtime sent no terminal"))?)
    }

    fn new(master: OwnedFd) -> io::Result<Self> {
        fcntl(&master, FcntlArg::F_SETFL(OFlag::O_RDWR | OFlag::O_NONBLOCK))?;
        // The replacement `register` is unsafe, because the descriptor could be closed early. An
        // owned one can't be.
        #[expect(deprecated, reason = "the replacement is an unsafe function")]
        let fd = Arc::new(AsyncFd::new(master)?);
        Ok(Self { fd })
    }

    /// Changes the size. `foreground_runtime` is an OCI runtime process that copies the size to the
    /// container's own terminal; it is notified by SIGWINCH.
    pub async fn resize(&self, size: Size, foreground_runtime: Option<i32>) -> io::Result<()> {
        let (ws_row, ws_col) = (size.height, size.width);
        let size = termios::Winsize { ws_row, ws_col, ws_xpixel: 0, ws_ypixel: 0 };
        termios::tcsetwinsize(self.fd.get_ref(), size)?;
        if let Some(pid) = foreground_runtime {
            let pid = nix::unistd::Pid::from_raw(pid);
            nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGWINCH)?;
        }
        Ok(())
    }
}

impl Slave {
    /// Standard input, output and error for a process.
    pub fn stdio(&self) -> io::Result<[Stdio; 3]> {
        Ok([self.0.try_clone()?.into(), self.0.try_clone()?.into(), self.0.try_clone()?.into()])
    }
}

impl AsyncRead for Pty {
    fn poll_read(
        self: Pin<&mut Self>,
        ctx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            let mut guard = ready!(self.fd.poll_read_ready(ctx))?;
            let read = guard.try_io(|fd| {
                nix::unistd::read(fd.get_ref(), buffer.initialize_unfilled())
                    .map_err(io::Error::from)
            });
            match read {
                Ok(Ok(count)) => {
                    buffer.advance(count);
                    return Poll::Ready(Ok(()));
                }
                // The slave side is closed: end of file.
                Ok(Err(error)) if error.raw_os_error() == Some(nix::libc::EIO) => {
                    return Poll::Ready(Ok(()));
                }
                Ok(Err(error)) => return Poll::Ready(Err(error)),
                Err(_not_ready) => {}
            }
        }
    }
}

impl AsyncWrite for Pty {
    fn poll_write(
        self: Pin<&mut Self>,
        ctx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            let mut guard = ready!(self.fd.poll_write_ready(ctx))?;
            let written =
                guard.try_io(|fd| nix::unistd::write(fd.get_ref(), bytes).map_err(io::Error::from));
            if let Ok(written) = written {
                return Poll::Ready(written);
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
