//! `--config FILE`: flags of a command as YAML, one key per flag. Flags on the command line take precedence.
//!
//! ```yaml
//! data-dir: /var/lib/trireme
//! secure-port: 6443
//! server: [https://10.0.0.1:6443, https://10.0.0.2:6443]
//! ```

use anyhow::{Context, Result, bail};
use clap::{Arg, ArgAction, Command};
use serde_yaml_ng::Value;
use std::any::TypeId;
use std::ffi::OsString;
use std::path::Path;

/// Arguments, and warnings about keys without effect.
#[derive(Default)]
pub(crate) struct Expanded {
    pub args: Vec<OsString>,
    pub warnings: Vec<String>,
}

/// Inserts the flags of the config file, if any, after the command and before the flags of the command line.
pub(crate) fn expand(args: Vec<OsString>, program: &Command) -> Result<Expanded> {
    let Some(at) = args.iter().position(|arg| {
        arg == "--config" || arg.to_str().is_some_and(|text| text.starts_with("--config="))
    }) else {
        return Ok(Expanded { args, warnings: Vec::new() });
    };
    let mut args = args;
    let flag = args.remove(at);
    let path = match flag.to_str().and_then(|text| text.strip_prefix("--config=")) {
        Some(path) => OsString::from(path),
        None if at < args.len() => args.remove(at),
        None => bail!("--config needs the path of a YAML file with flags"),
    };
    let mut numbered = args.iter().enumerate().skip(1);
    let found = numbered.find_map(|(at, arg)| Some((at + 1, program.find_subcommand(arg)?)));
    let (behind, command) = found.unwrap_or((args.len(), program));
    let path = Path::new(&path);
    let text = stdx::file::read_text(path)
        .with_context(|| format!("reading config file {}", path.display()))?;
    // As for kube-scheduler, the file may be a KubeSchedulerConfiguration.
    let is_object =
        serde_yaml_ng::from_str(&text).is_ok_and(|file: Value| file.get("kind").is_some());
    if is_object && command.get_name() == "scheduler" {
        args.splice(behind..behind, ["--scheduler-config".into(), path.into()]);
        return Ok(Expanded { args, warnings: Vec::new() });
    }
    let file = parse(&text, command).with_context(|| format!("config file {}", path.display()))?;
    args.splice(behind..behind, file.args);
    Ok(Expanded { args, warnings: file.warnings })
}

/// Converts YAML to flags of a command.
fn parse(text: &str, command: &Command) -> Result<Expanded> {
    let mut file = Expanded::default();
    let map = match serde_yaml_ng::from_str(text)? {
        Value::Null => return Ok(file),
        Value::Mapping(map) => map,
        _ => bail!("must be a mapping from flags to values, such as `data-dir: /var/lib/trireme`"),
    };
    for (key, value) in map {
        let Some(key) = key.as_str() else { bail!("flag names must be strings, not {key:?}") };
        let flag = find(command, key);
        let key = flag.and_then(Arg::get_long).unwrap_or(key.trim_start_matches('-'));
        match value {
            Value::Bool(value) if flag.is_some_and(takes_boolean) => {
                file.args.push(format!("--{key}={value}").into());
            }
            Value::Bool(true) => file.args.push(format!("--{key}").into()),
            Value::Bool(false) if flag.is_none_or(|flag| flag.get_action().takes_values()) => {
                let command = command.get_name();
                file.warnings.push(format!("`{key}: false` in the config file has no effect: `trireme {command}` has no such switch"));
            }
            Value::Bool(false) | Value::Null => {}
            Value::Sequence(items) => {
                let items = items.iter().filter(|item| !item.is_null());
                let mut items = items.map(|item| scalar(key, item)).collect::<Result<Vec<_>>>()?;
                // Repeated, such a flag would keep only its last value.
                if items.len() > 1
                    && flag.is_some_and(|flag| matches!(flag.get_action(), ArgAction::Set))
                {
                    items = vec![items.join(",")];
                }
                file.args.extend(items.iter().map(|item| format!("--{key}={item}").into()));
            }
            value => file.args.push(format!("--{key}={}", scalar(key, &value)?).into()),
        }
    }
    Ok(file)
}

/// Flag of a key, which may also be spelled `snake_case` or `camelCase`.
fn find<'a>(command: &'a Command, key: &str) -> Option<&'a Arg> {
    let letters = |name: &str| name.replace(['-', '_'], "").to_lowercase();
    let key = letters(key);
    command.get_arguments().find(|flag| {
        let mut names = flag.get_all_aliases().into_iter().flatten().chain(flag.get_long());
        names.any(|name| letters(name) == key)
    })
}

/// Whether a flag is written `--flag=false`, as in Go, instead of being left out.
fn takes_boolean(flag: &Arg) -> bool {
    let is_optional = flag.get_num_args().is_some_and(|range| range.min_values() == 0);
    flag.get_action().takes_values()
        && (is_optional || flag.get_value_parser().type_id() == TypeId::of::<bool>())
}

fn scalar(key: &str, value: &Value) -> Result<String> {
    Ok(match value {
        Value::Bool(value) => value.to_string(),
        Value::Number(number) => number.to_string(),
        Value::String(text) => text.clone(),
        _ => bail!("the value of {key} must be a string, number, boolean or a list of them"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server() -> Command {
        let flag = |name: &'static str, action| Arg::new(name).long(name).action(action);
        Command::new("server").args([
            flag("v", ArgAction::SetTrue),
            flag("server", ArgAction::Append),
            flag("plugins", ArgAction::Set),
            flag("anonymous-auth", ArgAction::Set).value_parser(clap::value_parser!(bool)),
        ])
    }

    #[test]
    fn keys_become_flags_and_lists_keep_all_items() {
        let file =
            parse("secure-port: 1\nv: true\nserver: [a, b]\nplugins: [c, d]", &server()).unwrap();
        assert_eq!(
            file.args,
            ["--secure-port=1", "--v", "--server=a", "--server=b", "--plugins=c,d"]
        );
        assert!(parse("- a", &server()).is_err());
    }

    #[test]
    fn false_is_applied_or_warned_about() {
        let file = parse("anonymousAuth: false\nv: false\nunknown: false", &server()).unwrap();
        assert_eq!(file.args, ["--anonymous-auth=false"]);
        assert!(matches!(&file.warnings[..], [one] if one.contains("`unknown: false`")));
    }

    #[test]
    fn flags_of_the_command_line_follow_those_of_the_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "port: 1").unwrap();
        let args = [
            "trireme",
            "--log",
            "info",
            "server",
            "--config",
            file.path().to_str().unwrap(),
            "--port=2",
        ];
        let program = Command::new("trireme").subcommand(server());
        let args = expand(args.map(OsString::from).to_vec(), &program).unwrap().args;
        assert_eq!(args[3..], ["server", "--port=1", "--port=2"]);
    }
}
