//! Rotates a certificate authority without downtime: first both are trusted, then the new one signs, then the old one
//! is removed.
//!
//! `ca.crt` holds all trusted authorities, the signing one first, and `ca.key` its key. The new authority is prepared
//! in `ca-next.crt` and `ca-next.key`, which are copied to the other masters. Certificates whose trusted authority is
//! not the signing one are due for renewal: masters and nodes renew them automatically.

use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};
use stdx::pki::{Authority, Certificate, split, write_public, write_secret};

use super::renewal::{self, Selection};
use crate::terminal;

/// Rotate a certificate authority: run add, then switch, then remove, each on all masters before the next.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Step to perform.
    step: Step,
    /// Rotate the store's authority (directory etcd) instead of the cluster's.
    #[arg(long)]
    store: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Step {
    /// Trust a new authority in addition to the old one. Created unless ca-next.crt and ca-next.key exist.
    Add,
    /// Sign with the new authority.
    Switch,
    /// Stop trusting the old authority.
    Remove,
}

/// Performs a step in a directory of certificates.
pub(super) fn run(cert_dir: &Path, args: &Args) -> Result<()> {
    let folder = if args.store { cert_dir.join("etcd") } else { cert_dir.to_owned() };
    let files = Files { folder };
    match args.step {
        Step::Add => files.add()?,
        Step::Switch => files.switch()?,
        Step::Remove => files.remove()?,
    }
    renewal::renew(cert_dir, Selection::Due)
}

struct Files {
    folder: PathBuf,
}

impl Files {
    fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    fn read(&self, name: &str) -> Result<String> {
        let path = self.path(name);
        std::fs::read_to_string(&path).with_context(|| path.display().to_string())
    }

    fn write_trusted(&self, authorities: &[String]) -> Result<()> {
        let path = self.path("ca.crt");
        let written = write_public(&path, authorities.concat().as_bytes());
        written.with_context(|| path.display().to_string())
    }

    fn add(&self) -> Result<()> {
        let mut trusted = split(&self.read("ca.crt")?);
        let next = match self.path("ca-next.crt").exists() {
            true => self.read("ca-next.crt")?,
            false => self.create_next()?,
        };
        if trusted.iter().any(|one| one.trim() == next.trim()) {
            bail!("{} is already trusted; next step: switch", self.path("ca-next.crt").display());
        }
        trusted.extend(split(&next));
        self.write_trusted(&trusted)
    }

    /// Creates the new authority, with a common name that differs from the old one's.
    fn create_next(&self) -> Result<String> {
        let current = Certificate::from_pem(self.read("ca.crt")?.as_bytes())?;
        let base = current.common_name.split('@').next().unwrap_or("trireme-ca").to_owned();
        let now = jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ");
        let next = Authority::create(&format!("{base}@{now}"))?;
        write_secret(&self.path("ca-next.key"), next.key_pem().as_bytes())?;
        write_public(&self.path("ca-next.crt"), next.cert_pem().as_bytes())?;
        let (cert, key) = (self.path("ca-next.crt"), self.path("ca-next.key"));
        terminal::note(format!(
            "created {} and {}: copy both to the other masters before running this step there",
            cert.display(),
            key.display()
        ));
        Ok(next.cert_pem().to_owned())
    }

    fn switch(&self) -> Result<()> {
        let mut trusted = split(&self.read("ca.crt")?);
        let next = self.read("ca-next.crt").context("no new authority; previous step: add")?;
        let Some(index) = trusted.iter().position(|one| one.trim() == next.trim()) else {
            bail!("{} is not trusted yet; previous step: add", self.path("ca-next.crt").display());
        };
        let key = self.read("ca-next.key")?;
        Authority::from_pem(&next, &key)?;
        trusted[..=index].rotate_right(1);
        self.write_trusted(&trusted)?;
        write_secret(&self.path("ca.key"), key.as_bytes())?;
        Ok(())
    }

    fn remove(&self) -> Result<()> {
        let mut trusted = split(&self.read("ca.crt")?);
        let next = self.read("ca-next.crt").context("no new authority; previous step: add")?;
        if trusted.first().is_none_or(|one| one.trim() != next.trim()) {
            bail!("the new authority is not signing yet; previous step: switch");
        }
        trusted.truncate(1);
        self.write_trusted(&trusted)?;
        for name in ["ca-next.crt", "ca-next.key"] {
            let _ = std::fs::remove_file(self.path(name));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::pki::CertSpec;

    #[test]
    fn an_authority_is_rotated_in_three_steps() {
        let temporary = tempfile::tempdir().expect("a directory");
        let dir = temporary.path().to_owned();
        let old = Authority::create("trireme-ca").expect("an authority");
        let files = Files { folder: dir.clone() };
        write_public(&files.path("ca.crt"), old.cert_pem().as_bytes())
            .expect("a writable directory");
        write_secret(&files.path("ca.key"), old.key_pem().as_bytes())
            .expect("a writable directory");
        let server = CertSpec { cn: "kube-apiserver".into(), server: true, ..CertSpec::default() };
        let issued = old.issue(&server).expect("a certificate");
        let (cert, key) = (files.path("apiserver.crt"), files.path("apiserver.key"));
        issued.write(&cert, &key).expect("a writable directory");
        let step = |step| run(&dir, &Args { step, store: false });
        let signer = || {
            let ca = files.read("ca.crt").expect("authorities");
            let index = stdx::pki::issuer_index(ca.as_bytes(), &std::fs::read(&cert).expect("it"));
            (split(&ca).len(), index)
        };
        assert!(step(Step::Switch).is_err(), "nothing to switch to");
        step(Step::Add).expect("added");
        assert_eq!(signer(), (2, Some(0)), "the old one still signs");
        assert!(step(Step::Remove).is_err(), "not while the old one signs");
        step(Step::Switch).expect("switched");
        assert_eq!(signer(), (2, Some(0)), "renewed by the new one");
        assert!(!old.has_issued(&std::fs::read(&cert).expect("a certificate")));
        step(Step::Remove).expect("removed");
        assert_eq!(signer(), (1, Some(0)));
    }
}
