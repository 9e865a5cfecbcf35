//! Commands that runtimes start for each container or Pod. They skip the flags, logs and executor of the others.

use std::process::ExitCode;

/// Runs the command of this process; `None` if it is none of these.
pub(crate) fn run() -> Option<ExitCode> {
    // The container shim has its own executor and must stay small.
    let mut args = std::env::args_os().skip(1);
    if args.next().is_some_and(|arg| arg == "shim") {
        let _ = nix::sys::prctl::set_thp_disable(false);
        return Some(ExitCode::from(u8::try_from(runtime::shim::main(args)).unwrap_or(1)));
    }
    // A CNI plugin takes no flags, and writes nothing but its result.
    std::env::args_os().skip(1).eq(["cni"]).then(network::cni::main)
}
