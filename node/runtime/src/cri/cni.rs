//! Installs this binary as a CNI plugin in the directories that the engine reads.

use super::connection::{Connection, poll};
use crate::engine::records::{Records, found};
use crate::error::Doing;
use crate::{Config, Error, Result};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Engines use the first file in alphabetical order.
const NETWORK_FILE: &str = "00-trireme.conflist";
/// Time for the engine to notice new files.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Installer {
    /// Content of a plugin's file.
    script: String,
    plugin: Mutex<Option<Value>>,
    /// Path and content of each installed file.
    installed: Records<(PathBuf, String)>,
}

impl Installer {
    pub(super) fn open(config: &Config, dir: &Path) -> Result<Self> {
        let program = config.shim.first().map_or("trireme", String::as_str).replace('\'', r"'\''");
        let script = format!("#!/bin/sh\nexec '{program}' cni\n");
        Ok(Self { script, plugin: Mutex::default(), installed: Records::open(&dir.join("cni"))? })
    }

    pub(super) fn set(&self, plugin: Value) {
        *self.plugin.lock() = Some(plugin);
    }

    /// Writes missing or outdated files, and checks that the engine has a network. Does nothing before [`Self::set`].
    pub(super) async fn prepare(&self, engine: &Connection) -> Result<()> {
        if self.plugin.lock().is_none() {
            return Ok(());
        }
        let info = engine.info().await?;
        let unknown = || Error::Unsupported("the engine reports no CNI directories".into());
        let (networks, plugins) = info.cni_dirs.as_ref().ok_or_else(unknown)?;
        if self.install(networks, plugins)? {
            poll(RELOAD_TIMEOUT, || async { Ok(engine.check("NetworkReady").await.ok()) }).await?;
        }
        engine.check("NetworkReady").await
    }

    /// Returns whether the configuration has changed.
    fn install(&self, networks: &Path, plugins: &Path) -> Result<bool> {
        let plugin = self.plugin.lock();
        self.write(&plugins.join("trireme"), &self.script, 0o755)?;
        // containerd calls this plugin for every sandbox.
        let loopback = plugins.join("loopback");
        if !loopback.exists() || self.own_files().contains(&loopback) {
            self.write(&loopback, &self.script, 0o755)?;
        }
        if *plugin == Some(Value::Null) {
            let path = networks.join(NETWORK_FILE);
            let is_installed = self.own_files().contains(&path);
            if is_installed {
                fs::remove_file(&path).doing(|| format!("remove {}", path.display()))?;
            }
            return Ok(is_installed);
        }
        let list = json!({"cniVersion": "1.0.0", "name": "trireme", "plugins": [&*plugin]});
        self.write(&networks.join(NETWORK_FILE), &format!("{list:#}\n"), 0o644)
    }

    fn write(&self, path: &Path, text: &str, mode: u32) -> Result<bool> {
        if has_content(path, text) {
            return Ok(false);
        }
        let key = path.to_string_lossy().replace('/', "_");
        self.installed.put(&key, (path.to_owned(), text.to_owned()))?;
        fs::create_dir_all(stdx::file::parent(path))
            .and_then(|()| stdx::file::replace(path, text.as_bytes(), mode))
            .doing(|| format!("write {}", path.display()))?;
        Ok(true)
    }

    /// Installed files that no other program has replaced.
    fn own_files(&self) -> Vec<PathBuf> {
        self.installed.select(|(path, text)| has_content(path, text).then(|| path.clone()))
    }

    pub(super) fn uninstall(&self) -> Result<()> {
        for path in self.own_files() {
            found(fs::remove_file(&path)).doing(|| format!("remove {}", path.display()))?;
        }
        Ok(())
    }
}

fn has_content(path: &Path, text: &str) -> bool {
    fs::metadata(path).is_ok_and(|meta| meta.len() == text.len() as u64)
        && fs::read(path).is_ok_and(|bytes| bytes == text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_configuration_makes_way_for_another_network() {
        let dir = tempfile::tempdir().unwrap();
        let installer = Installer::open(&Config::new("n", dir.path()), dir.path()).unwrap();
        let cni = dir.path().join("engine");
        for (plugin, is_installed) in [(json!({}), true), (Value::Null, false)] {
            installer.set(plugin);
            assert!(installer.install(&cni, &cni).unwrap());
            assert_eq!(cni.join(NETWORK_FILE).exists(), is_installed);
        }
    }

    #[test]
    fn a_plugin_of_another_package_is_neither_replaced_nor_removed() {
        let dir = tempfile::tempdir().unwrap();
        let (config, cni) = (Config::new("n", dir.path()), dir.path().join("engine"));
        let open = || Installer::open(&config, dir.path()).unwrap();
        assert!(open().install(&cni, &cni).unwrap());
        assert_eq!(fs::read_dir(&cni).unwrap().count(), 3);
        fs::write(cni.join("loopback"), "theirs").unwrap();
        assert!(!open().install(&cni, &cni).unwrap());
        open().uninstall().unwrap();
        assert_eq!(fs::read_dir(&cni).unwrap().count(), 1);
        assert!(has_content(&cni.join("loopback"), "theirs"));
    }
}
