//! Behaviour of simulated containers: start errors, output, run time, exit code.
//!
//! The first source in this list that defines an exit is used:
//!
//! 1. Environment variables of the container: `TRIREME_RUN_FOR=2s`, `TRIREME_EXIT_CODE=1`,
//!    `TRIREME_START_ERROR=text`.
//! 2. Labels of its sandbox, to which an agent copies the pod's annotations: `trireme.io/run-for`,
//!    `trireme.io/exit-code`, `trireme.io/start-error`, or for one container of several
//!    `run-for.trireme.io/NAME` and so on.
//! 3. The tag of the image: `exit-1` exits with code 1 at once, `run-2s` with code 0 after two
//!    seconds.
//! 4. A simple command: `sleep 5`, `true`, `false`, or a shell script of `echo`, `sleep`, `exit`,
//!    `true` and `false`.
//!
//! `TRIREME_CPU=250m` or `trireme.io/cpu` sets the CPU usage that is reported, `TRIREME_STOP_DELAY=5s`
//! the time from the stop signal to the exit.

use crate::ContainerConfig;
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum duration in seconds, for `sleep infinity`.
const MAX_SECONDS: f64 = 1e9;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Behaviour {
    /// Error on start; `None` if the container starts.
    pub(super) start_error: Option<String>,
    /// Log output on start.
    pub(super) output: String,
    /// Run time and exit code; `None` runs until stopped.
    pub(super) exit: Option<(Duration, i32)>,
    /// Time from the stop signal to the exit.
    pub(super) stop_delay: Option<Duration>,
    /// CPU usage in thousandths of a CPU.
    pub(super) cpu_millis: u64,
}

impl Behaviour {
    /// Behaviour of a container in a sandbox with these labels.
    pub(super) fn of(config: &ContainerConfig, labels: Option<&BTreeMap<String, String>>) -> Self {
        let setting = |env: &str, name: &str| {
            let in_env = config.env.iter().find(|(key, _)| key == env).map(|(_, value)| value);
            let own = format!("{name}.trireme.io/{}", config.name);
            let labelled = |key: &str| labels.and_then(|labels| labels.get(key));
            in_env
                .or_else(|| labelled(&own))
                .or_else(|| labelled(&format!("trireme.io/{name}")))
                .cloned()
        };
        let words: Vec<String> = config.command.iter().chain(&config.args).cloned().collect();
        let script = simulate(&words);
        let code = setting("TRIREME_EXIT_CODE", "exit-code").and_then(|code| code.parse().ok());
        let run_time = setting("TRIREME_RUN_FOR", "run-for").and_then(|text| parse_duration(&text));
        let configured = (code.is_some() || run_time.is_some())
            .then(|| (run_time.unwrap_or_default(), code.unwrap_or_default()));
        let from_command = script.as_ref().and_then(|script| script.exit);
        let started = format!("simulated container {} started\n", config.name);
        Self {
            start_error: setting("TRIREME_START_ERROR", "start-error"),
            stop_delay: setting("TRIREME_STOP_DELAY", "stop-delay")
                .and_then(|text| parse_duration(&text)),
            cpu_millis: setting("TRIREME_CPU", "cpu").map_or(1, |text| cpu_millis(&text)),
            exit: configured.or_else(|| exit_from_tag(&config.image)).or(from_command),
            output: script.map(|script| script.output).filter(|s| !s.is_empty()).unwrap_or(started),
        }
    }
}

/// Parses a CPU quantity such as `250m` or `2`; 0 if it is invalid.
fn cpu_millis(text: &str) -> u64 {
    let millis = text.strip_suffix('m').map(str::parse);
    millis.unwrap_or_else(|| text.parse().map(|cpus: u64| cpus * 1000)).unwrap_or_default()
}

/// Run time and exit code requested by the tag of an image.
fn exit_from_tag(image: &str) -> Option<(Duration, i32)> {
    let (_, tag) = image.rsplit_once(':')?;
    if let Some(code) = tag.strip_prefix("exit-") {
        return Some((Duration::ZERO, code.parse().ok()?));
    }
    Some((parse_duration(tag.strip_prefix("run-")?)?, 0))
}

/// Simulates a command; `None` if it is too complex.
pub(super) fn simulate(words: &[String]) -> Option<Behaviour> {
    let name = words.first()?.rsplit('/').next()?;
    let text = match (name, words) {
        ("sh" | "bash" | "ash", [_, flag, text, ..]) if flag.ends_with('c') => text.clone(),
        ("sh" | "bash" | "ash", _) => return None,
        _ => [&[name.to_owned()], &words[1..]].concat().join(" "),
    };
    let mut behaviour = Behaviour::default();
    let (mut run_time, mut code) = (Duration::ZERO, 0);
    for step in text.split([';', '\n']).flat_map(|line| line.split("&&")).map(str::trim) {
        let (verb, rest) = step.split_once(' ').unwrap_or((step, ""));
        let rest = rest.trim();
        match verb {
            "" => {}
            "true" => code = 0,
            "false" => code = 1,
            "echo" => {
                behaviour.output.push_str(rest.trim_matches(['"', '\'']));
                behaviour.output.push('\n');
                code = 0;
            }
            "sleep" => run_time = run_time.saturating_add(parse_duration(rest)?),
            "exit" => {
                code = if rest.is_empty() { code } else { rest.parse().ok()? };
                break;
            }
            _ => return None,
        }
    }
    behaviour.exit = Some((run_time, code));
    Some(behaviour)
}

/// Parses a duration such as `250ms`, `2s`, `1m`, `3` (seconds) or `infinity`.
fn parse_duration(text: &str) -> Option<Duration> {
    match text.parse::<f64>() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds.min(MAX_SECONDS)).ok(),
        Err(_) => stdx::go_duration::parse(text).ok(),
    }
}
