//! Compatibility with etcd's command line: single-dash flags, flags without effect here, and `--config-file`, which
//! replaces all other flags. Produces arguments for the common parser.

use anyhow::{Result, bail};
use std::ffi::OsString;
use std::path::Path;

use super::config_file;

/// Name of the binary that selects this command.
const ETCD: &str = "etcd";
/// Name of this command.
const COMMAND: &str = "store";

/// An accepted flag without effect, and whether it takes a value.
struct Ignored(&'static str, bool);

/// Flags that tune parts that are implemented differently here, or enable what is always enabled.
const IGNORED: &[Ignored] = &[
    Ignored("snapshot-count", true),
    Ignored("initial-election-tick-advance", false),
    Ignored("max-snapshots", true),
    Ignored("max-wals", true),
    Ignored("memory-mlock", false),
    Ignored("backend-bbolt-freelist-type", true),
    Ignored("backend-batch-interval", true),
    Ignored("backend-batch-limit", true),
    Ignored("max-concurrent-streams", true),
    Ignored("grpc-keepalive-min-time", true),
    Ignored("grpc-keepalive-interval", true),
    Ignored("grpc-keepalive-timeout", true),
    Ignored("socket-reuse-port", false),
    Ignored("socket-reuse-address", false),
    Ignored("raft-read-timeout", true),
    Ignored("raft-write-timeout", true),
    Ignored("pre-vote", false),
    Ignored("v2-deprecation", true),
    Ignored("client-cert-file", true),
    Ignored("client-key-file", true),
    Ignored("self-signed-cert-validity", true),
    Ignored("enable-pprof", false),
    Ignored("metrics", true),
    Ignored("log-outputs", true),
    Ignored("enable-log-rotation", false),
    Ignored("log-rotation-config-json", true),
    Ignored("enable-distributed-tracing", false),
    Ignored("distributed-tracing-address", true),
    Ignored("distributed-tracing-service-name", true),
    Ignored("distributed-tracing-instance-id", true),
    Ignored("distributed-tracing-sampling-rate", true),
    Ignored("compaction-batch-limit", true),
    Ignored("compaction-sleep-interval", true),
    Ignored("bootstrap-defrag-threshold-megabytes", true),
    Ignored("downgrade-check-time", true),
    // Options of the discovery service, meaningless without it.
    Ignored("discovery-cacert", true),
    Ignored("discovery-cert", true),
    Ignored("discovery-key", true),
    Ignored("discovery-user", true),
    Ignored("discovery-password", true),
    Ignored("discovery-dial-timeout", true),
    Ignored("discovery-request-timeout", true),
    Ignored("discovery-keepalive-time", true),
    Ignored("discovery-keepalive-timeout", true),
    Ignored("discovery-insecure-transport", false),
    Ignored("discovery-insecure-skip-tls-verify", false),
    Ignored("discovery-fallback", true),
];

/// Logging flags with environment variable and etcd's default.
const LOG_DEFAULTS: &[(&str, &str, &str)] =
    &[("log-format", "ETCD_LOG_FORMAT", "json"), ("log-level", "ETCD_LOG_LEVEL", "info")];

/// Deprecation warnings, with etcd's wording.
const DEPRECATED: &[(&str, &str)] = &[
    ("max-snapshots", "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8."),
    ("max-wals", "--max-wals is deprecated in 3.6 and will be decommissioned in 3.8."),
    (
        "v2-deprecation",
        "--v2-deprecation is deprecated and scheduled for removal in v3.8. \
         The default value is enforced, ignoring user input.",
    ),
];

/// An unsupported flag that must not be ignored, whether it takes a value, and the alternative. It is accepted with
/// an empty or default value.
struct Unsupported(&'static str, bool, &'static str);

const NO_DISCOVERY: &str = "discovery is not implemented; list all members in --initial-cluster";

const UNSUPPORTED: &[Unsupported] = &[
    Unsupported("wal-dir", true, "the log is in --data-dir; mount another disk at DIR/raft"),
    Unsupported(
        "unsafe-no-fsync",
        false,
        "every write is synced to disk before it is acknowledged",
    ),
    Unsupported("discovery", true, NO_DISCOVERY),
    Unsupported("discovery-token", true, NO_DISCOVERY),
    Unsupported("discovery-endpoints", true, NO_DISCOVERY),
    Unsupported("discovery-srv", true, NO_DISCOVERY),
    Unsupported("discovery-srv-name", true, NO_DISCOVERY),
    Unsupported("discovery-proxy", true, NO_DISCOVERY),
];

/// Values with which an [`UNSUPPORTED`] flag has no effect.
const NO_EFFECT: &[&str] = &["", "false", "*"];

/// Flags that restrict access, with the value at which they don't. A config file must not drop them.
const PROTECTING: &[(&str, &str)] = &[
    ("client-cert-auth", "false"),
    ("trusted-ca-file", ""),
    ("client-crl-file", ""),
    ("client-cert-allowed-hostname", ""),
    ("peer-client-cert-auth", "false"),
    ("peer-trusted-ca-file", ""),
    ("peer-crl-file", ""),
    ("peer-cert-allowed-cn", ""),
    ("peer-cert-allowed-hostname", ""),
    ("cipher-suites", ""),
    ("tls-min-version", "TLS1.2"),
    ("cors", "*"),
    ("host-whitelist", "*"),
    ("enable-grpc-gateway", "true"),
];

/// A flag or an environment variable.
struct Setting {
    /// Spelling for messages: `--wal-dir` or `ETCD_WAL_DIR`.
    shown: String,
    /// Name of the flag.
    name: String,
    value: String,
}

/// A command line for the common parser.
pub(crate) struct Prepared {
    /// Arguments, including the name of the binary.
    pub(crate) args: Vec<OsString>,
    /// Whether environment variables apply: not with a config file.
    pub(crate) uses_environment: bool,
    /// Whether only etcd's version was requested.
    pub(crate) wants_version: bool,
    /// Warnings to log.
    pub(crate) warnings: Vec<String>,
}

impl Prepared {
    /// Unchanged arguments.
    fn plain(args: Vec<OsString>) -> Self {
        Self { args, uses_environment: true, wants_version: false, warnings: Vec::new() }
    }
}

/// Rewrites the command line if it is for this command; others are unchanged.
pub(crate) fn prepare(mut args: Vec<OsString>) -> Result<Prepared> {
    let name = args.first().map(Path::new).and_then(Path::file_name).map(ToOwned::to_owned);
    let is_etcd = name.is_some_and(|name| name == ETCD);
    if is_etcd {
        args.insert(1, COMMAND.into());
        let is_version = |arg: &OsString| arg == "--version" || arg == "-version";
        if args.get(2).is_some_and(is_version) {
            return Ok(Prepared { wants_version: true, ..Prepared::plain(args) });
        }
    }
    let at = args.iter().skip(1).position(|arg| !arg.to_string_lossy().starts_with('-'));
    let behind = match at {
        Some(at) if args[at + 1] == COMMAND => at + 2,
        _ => return Ok(Prepared::plain(args)),
    };
    let given = args.split_off(behind);
    let mut flags: Vec<String> =
        given.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let file = take_config_file(&mut flags)?;
    let uses_environment = file.is_none();
    let mut given = settings(&flags);
    given.extend(environment(std::env::vars_os()));
    let mut warnings = Vec::new();
    if let Some(path) = file {
        flags = config_file::read(Path::new(&path))?;
        let replaced = std::mem::replace(&mut given, settings(&flags));
        warnings = check_replaced(&replaced, &given)?;
    }
    let has_command = flags.first().is_some_and(|first| !first.starts_with('-'));
    if is_etcd && !has_command {
        args.extend(log_defaults(uses_environment).map(OsString::from));
    }
    warnings.extend(given.iter().filter_map(warning));
    args.extend(clean(flags)?.into_iter().map(OsString::from));
    Ok(Prepared { uses_environment, warnings, ..Prepared::plain(args) })
}

/// etcd's defaults of the logging flags.
fn log_defaults(uses_environment: bool) -> impl Iterator<Item = String> {
    LOG_DEFAULTS.iter().map(move |(flag, variable, default)| {
        let set = uses_environment.then(|| std::env::var(variable).ok()).flatten();
        format!(
            "--{flag}={}",
            set.filter(|value| !value.is_empty()).unwrap_or((*default).to_owned())
        )
    })
}

fn settings(flags: &[String]) -> Vec<Setting> {
    let settings = flags.iter().enumerate().filter_map(|(at, flag)| {
        let (name, value) = split(flag)?;
        let next = flags.get(at + 1).map(String::as_str).filter(|next| !next.starts_with('-'));
        let value = value.or(next).unwrap_or("true").to_owned();
        Some(Setting { shown: format!("--{name}"), name: name.to_owned(), value })
    });
    settings.collect()
}

fn environment(
    variables: impl Iterator<Item = (OsString, OsString)>,
) -> impl Iterator<Item = Setting> {
    variables.filter_map(|(variable, value)| {
        let (shown, value) = (variable.into_string().ok()?, value.to_string_lossy().into_owned());
        let name = shown.strip_prefix("ETCD_")?.to_lowercase().replace('_', "-");
        (!value.is_empty() && name != "config-file").then_some(Setting { shown, name, value })
    })
}

/// The warning about a setting without effect. It omits the value, which may be a password.
fn warning(Setting { shown, name, value }: &Setting) -> Option<String> {
    if let Some((_, text)) = DEPRECATED.iter().find(|(old, _)| old == name) {
        return Some((*text).to_owned());
    }
    if let Some(Unsupported(_, _, instead)) = UNSUPPORTED.iter().find(|flag| flag.0 == name) {
        return (!NO_EFFECT.contains(&value.as_str()))
            .then(|| format!("{shown} has no effect: {instead}"));
    }
    IGNORED.iter().any(|flag| flag.0 == name).then(|| format!("{shown} has no effect"))
}

/// Returns warnings about the settings that a config file replaces; fails if one of them protects.
fn check_replaced(replaced: &[Setting], file: &[Setting]) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    for Setting { shown, name, value } in replaced {
        if file.iter().any(|kept| kept.name == *name && kept.value == *value) {
            continue;
        }
        if PROTECTING.iter().any(|(flag, open)| flag == name && open != value) {
            bail!("{shown} would have no effect with --config-file: set it in the file instead");
        }
        warnings.push(format!("{shown} has no effect with --config-file"));
    }
    Ok(warnings)
}

/// Removes `--config-file` from the flags and returns its value.
fn take_config_file(flags: &mut Vec<String>) -> Result<Option<String>> {
    let name = "config-file";
    let is_it = |flag: &String| split(flag).is_some_and(|(known, _)| known == name);
    let Some(at) = flags.iter().position(is_it) else {
        return Ok(std::env::var("ETCD_CONFIG_FILE").ok().filter(|path| !path.is_empty()));
    };
    let flag = flags.remove(at);
    match split(&flag) {
        Some((_, Some(path))) => Ok(Some(path.to_owned())),
        _ if at < flags.len() => Ok(Some(flags.remove(at))),
        _ => bail!("--config-file needs the path of a YAML file"),
    }
}

/// Name of a flag, and its value if it is in the same argument.
fn split(arg: &str) -> Option<(&str, Option<&str>)> {
    let flag = arg.strip_prefix("--").or_else(|| {
        let flag = arg.strip_prefix('-')?;
        // A dash and a single letter is a short flag.
        (flag.split('=').next().unwrap_or(flag).len() > 1).then_some(flag)
    })?;
    Some(match flag.split_once('=') {
        Some((name, value)) => (name, Some(value)),
        None => (flag, None),
    })
}

/// Drops flags without effect and changes single dashes to double ones.
fn clean(flags: Vec<String>) -> Result<Vec<String>> {
    let mut cleaned = Vec::new();
    let mut flags = flags.into_iter().peekable();
    while let Some(arg) = flags.next() {
        let Some((name, value)) = split(&arg) else {
            cleaned.push(arg);
            continue;
        };
        let ignored =
            IGNORED.iter().find(|ignored| ignored.0 == name).map(|ignored| (ignored.1, None));
        let missing = UNSUPPORTED.iter().find(|missing| missing.0 == name);
        let missing = missing.map(|missing| (missing.1, Some(missing.2)));
        let Some((takes_value, instead)) = ignored.or(missing) else {
            cleaned.push(match value {
                Some(value) => format!("--{name}={value}"),
                None => format!("--{name}"),
            });
            continue;
        };
        let value = match value {
            Some(value) => value.to_owned(),
            None if takes_value => match flags.next() {
                Some(value) => value,
                None => bail!("--{name} needs a value"),
            },
            None => "true".to_owned(),
        };
        if let Some(instead) = instead
            && !NO_EFFECT.contains(&value.as_str())
        {
            bail!("--{name} is not supported: {instead}");
        }
    }
    Ok(cleaned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prepared(args: &[&str]) -> Result<Vec<String>> {
        let prepared = prepare(args.iter().map(OsString::from).collect())?;
        Ok(prepared.args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect())
    }

    #[test]
    fn a_binary_named_etcd_runs_the_store() {
        let args = prepared(&["/x/etcd", "-name", "a", "--pre-vote=true", "--snapshot-count", "5"]);
        let log = ["--log-format=json", "--log-level=info"];
        assert_eq!(
            args.expect("fine"),
            [&["/x/etcd", "store"][..], &log, &["--name", "a"]].concat()
        );
        let dump = ["etcd", "dump-log", "--data-dir", "d"];
        assert_eq!(
            prepared(&dump).expect("fine"),
            ["etcd", "store", "dump-log", "--data-dir", "d"]
        );
        let version = prepare(vec!["etcd".into(), "--version".into()]).expect("fine");
        assert!(version.wants_version);
    }

    #[test]
    fn other_commands_keep_their_arguments() {
        let args = ["trireme", "--log", "info", "server", "-h", "--metrics", "x"];
        assert_eq!(prepared(&args).expect("fine"), args);
    }

    #[test]
    fn unsupported_flags_name_the_alternative_unless_they_have_no_effect() {
        let refused = prepared(&["trireme", "store", "--wal-dir", "/w"]).expect_err("refused");
        assert!(refused.to_string().contains("--wal-dir is not supported: the log is in"));
        let args = prepared(&["trireme", "store", "--wal-dir=", "--discovery", "", "--x=1"]);
        assert_eq!(args.expect("fine"), ["trireme", "store", "--x=1"]);
        assert!(prepared(&["trireme", "store", "--metrics"]).is_err());
    }

    #[test]
    fn deprecated_flags_cause_a_warning() {
        let args = ["etcd", "--max-snapshots=10", "--name", "a"].map(OsString::from);
        let warnings = prepare(args.into()).expect("fine").warnings;
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].starts_with("--max-snapshots is deprecated"));
    }

    #[test]
    fn a_config_file_replaces_all_flags() {
        let temporary = tempfile::tempdir().expect("a directory");
        let path = temporary.path().join("etcd.yaml");
        std::fs::write(&path, "name: a\nsnapshot-count: 5\n").expect("written");
        let args = ["trireme", "store", "--name=b", "--config-file"].map(OsString::from);
        let args = args.into_iter().chain([path.into_os_string()]).collect();
        let prepared = prepare(args).expect("fine");
        assert!(!prepared.uses_environment);
        assert_eq!(prepared.args, ["trireme", "store", "--name=a"]);
        assert_eq!(
            prepared.warnings,
            ["--name has no effect with --config-file", "--snapshot-count has no effect"]
        );
    }

    #[test]
    fn flags_and_variables_without_effect_cause_a_warning() {
        let args = ["etcd", "--log-outputs", "file", "--name", "a"].map(OsString::from);
        assert_eq!(prepare(args.into()).expect("fine").warnings, ["--log-outputs has no effect"]);
        let variables =
            ["ETCD_NAME", "ETCD_METRICS", "METRICS"].map(|name| (name.into(), "x".into()));
        let warnings: Vec<_> =
            environment(variables.into_iter()).filter_map(|it| warning(&it)).collect();
        assert_eq!(warnings, ["ETCD_METRICS has no effect"]);
    }

    #[test]
    fn a_config_file_does_not_drop_a_flag_that_protects() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let args =
            ["etcd", "--client-cert-auth", "--config-file", file.path().to_str().expect("text")];
        let error = prepared(&args).expect_err("refused").to_string();
        assert!(error.starts_with("--client-cert-auth would have no effect"), "{error}");
        std::fs::write(&file, "client-transport-security: {client-cert-auth: true}")
            .expect("written");
        prepared(&args).expect("the file has it too");
    }
}
