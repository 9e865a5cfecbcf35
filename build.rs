//! Linker options that Cargo has no setting for, and the commit of release builds.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=CARGO_ENCODED_RUSTFLAGS");
    let is_release = std::env::var("PROFILE").is_ok_and(|profile| profile == "release");
    if is_release {
        set_commit();
    }
    // scripts/release.sh selects lld; the system's linker may lack the option.
    let flags = std::env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    if is_release && flags.contains("-fuse-ld=lld") {
        // Merges functions with identical code, of which the API's kinds have many.
        println!("cargo::rustc-link-arg-bins=-Wl,--icf=all");
    }
}

/// Passes the commit to the compiler: `TRIREME_COMMIT`, or else from git.
fn set_commit() {
    println!("cargo::rerun-if-env-changed=TRIREME_COMMIT");
    if std::fs::exists(".git/logs/HEAD").unwrap_or(false) {
        println!("cargo::rerun-if-changed=.git/logs/HEAD");
    }
    let git = || {
        let output = std::process::Command::new("git")
            .args(["rev-parse", "--short=12", "HEAD"])
            .output()
            .ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    if let Some(commit) = std::env::var("TRIREME_COMMIT").ok().or_else(git) {
        println!("cargo::rustc-env=TRIREME_BUILT_FROM={commit}");
    }
}
