//! Opens the user's browser. Every user of a machine can read the arguments of its processes, so the browser gets the
//! name of a private file that redirects to the URL with the token.

use anyhow::{Context, Result, ensure};
use std::{io::Write, process::Stdio, time::Duration};

/// Time for the browser to start and read the file.
const FILE_LIFETIME: Duration = Duration::from_secs(60);

/// Does nothing without a desktop or `BROWSER`.
pub(super) async fn open(url: String) -> Result<()> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.trim().is_empty());
    let desktop = variable("DISPLAY").or(variable("WAYLAND_DISPLAY")).map(|_| "xdg-open".into());
    let Some(commands) = variable("BROWSER").or(desktop) else { return Ok(()) };
    let mut words = commands.split(':').next().unwrap_or_default().split_whitespace();
    let program = words.next().context("BROWSER names no program")?;

    // A browser from a snap has a /tmp of its own, and can't read hidden directories.
    let home = std::env::home_dir().filter(|home| home.join("snap").is_dir());
    let dir = home.unwrap_or_else(std::env::temp_dir);
    let mut file =
        tempfile::Builder::new().prefix("trireme-dashboard-").suffix(".html").tempfile_in(dir)?;
    write!(
        file,
        r#"<!doctype html><meta http-equiv="refresh" content="0;url={url}"><a href="{url}">Trireme</a>"#
    )?;

    let mut browser = tokio::process::Command::new(program)
        .args(words.filter(|word| *word != "%s"))
        .arg(file.path())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        // Ctrl-C must not close the browser.
        .process_group(0)
        .spawn()
        .with_context(|| format!("starting {program}"))?;
    if let Ok(Ok(status)) = tokio::time::timeout(FILE_LIFETIME, browser.wait()).await {
        ensure!(status.success(), "{program} failed with {status}");
        tokio::time::sleep(FILE_LIFETIME).await;
    }
    Ok(())
}
