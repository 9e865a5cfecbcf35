//! Network configurations: the choice of a file, and the input of each plugin (CNI specification, sections 1 and 3).

use crate::Error;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::path::{Path, PathBuf};

/// Versions of the specification, oldest first.
const VERSIONS: [&str; 7] = ["0.1.0", "0.2.0", "0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"];

/// A network configuration list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct List {
    name: String,
    version: String,
    /// Objects with a `type`.
    pub(super) plugins: Vec<Value>,
    pub(super) bin_dirs: Vec<PathBuf>,
}

impl List {
    /// Reads the first file by name. If that is invalid, no other is tried: pods would join the wrong network.
    pub(super) fn load(dir: &Path, bin_dirs: &[PathBuf]) -> Result<Self, Error> {
        let none =
            format!("no network configuration (*.conflist, *.conf, *.json) in {}", dir.display());
        let entries =
            std::fs::read_dir(dir).map_err(|error| Error::NoPlugins(format!("{none}: {error}")))?;
        let is_configuration = |path: &PathBuf| {
            let extension = path.extension().and_then(|text| text.to_str());
            matches!(extension, Some("conflist" | "conf" | "json")) && path.is_file()
        };
        let first = entries.flatten().map(|entry| entry.path()).filter(is_configuration).min();
        let path = first.ok_or(Error::NoPlugins(none))?;
        let text = stdx::file::read_text(&path).map_err(|error| error.to_string());
        let list = text.and_then(|text| Self::parse(&text, bin_dirs));
        list.map_err(|cause| Error::NoPlugins(format!("{}: {cause}", path.display())))
    }

    fn parse(text: &str, bin_dirs: &[PathBuf]) -> Result<Self, String> {
        let file: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
        let name =
            file["name"].as_str().filter(|name| !name.is_empty()).ok_or("`name` is missing")?;
        let main =
            file["cniVersion"].as_str().filter(|text| !text.is_empty()).unwrap_or(VERSIONS[0]);
        let others = file["cniVersions"].as_array().map(Vec::as_slice).unwrap_or_default();
        let version =
            VERSIONS.into_iter().rfind(|known| *known == main || others.contains(&json!(known)));
        let version = version
            .ok_or_else(|| format!("cniVersion {main} is not one of {}", VERSIONS.join(", ")))?;
        let plugins = file["plugins"].as_array().cloned().unwrap_or_else(|| vec![file.clone()]);
        if plugins.is_empty() {
            return Err("`plugins` is empty".into());
        }
        let list =
            Self { name: name.into(), version: version.into(), plugins, bin_dirs: bin_dirs.into() };
        for plugin in &list.plugins {
            list.program(plugin)?;
        }
        Ok(list)
    }

    /// Finds the executable of a plugin.
    pub(super) fn program(&self, plugin: &Value) -> Result<PathBuf, String> {
        let name = plugin["type"].as_str().filter(|name| !name.is_empty() && !name.contains('/'));
        let name = name.ok_or("each plugin needs a `type`, which is a file name")?;
        let found = self.bin_dirs.iter().map(|dir| dir.join(name)).find(|path| path.is_file());
        found.ok_or_else(|| format!("failed to find plugin {name:?} in path {:?}", self.bin_dirs))
    }

    /// Whether the list has this version or a later one. Known versions sort like their texts.
    pub(super) fn is_at_least(&self, version: &str) -> bool {
        self.version.as_str() >= version
    }

    /// Standard input of a plugin. It gets the arguments of the capabilities that it declares.
    pub(super) fn input(
        &self,
        plugin: &Value,
        capabilities: &Map<String, Value>,
        previous: Option<&Value>,
    ) -> Value {
        let mut input = plugin.clone();
        input["name"] = json!(self.name);
        input["cniVersion"] = json!(self.version);
        let mut declared = capabilities.clone();
        declared.retain(|name, _| plugin["capabilities"][name] == true);
        if !declared.is_empty() {
            input["runtimeConfig"] = declared.into();
        }
        if let Some(previous) = previous {
            input["prevResult"] = previous.clone();
        }
        input
    }
}
