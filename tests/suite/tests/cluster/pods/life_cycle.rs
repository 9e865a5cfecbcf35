//! Start and termination of containers: failures, back-off, init containers, hooks, grace periods.

use anyhow::{Context, Result};
use requirements::require;
use serde_json::{Value, json};
use suite::namespace::{container_status, shell, waiting_reason, with};
use suite::wait::until;
use suite::{KUBECTL, SLEEP};
use tokio::io::{AsyncBufReadExt, BufReader};

use super::probes::lenient;
use crate::CLUSTER;

/// Exits with 0 on `SIGTERM`.
const EXIT_ON_SIGTERM: &str = "trap 'exit 0' TERM; while :; do sleep 0.1; done";

#[tokio::test(flavor = "multi_thread")]
async fn missing_executable_is_reported_as_start_error() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("start-error").await?;
    let command = json!({"command": ["nonexistent"]});
    ns.pod("restarted", json!({"containers": [command]})).await?;
    for (name, tty) in [("plain", false), ("terminal", true)] {
        let containers = json!([with(command.clone(), json!({"tty": tty}))]);
        ns.pod(name, json!({"restartPolicy": "Never", "containers": containers})).await?;
    }
    let cause = "executable file not found in $PATH";
    for name in ["plain", "terminal"] {
        let (phase, pod) = ns.until_finished(name).await;
        let ended = &container_status(&pod, "c")["state"]["terminated"];
        assert_eq!((phase.as_str(), &ended["reason"]), ("Failed", &json!("StartError")), "{ended}");
        assert_eq!(ended["exitCode"], 128);
        assert_eq!(ended["startedAt"], "1970-01-01T00:00:00Z");
        assert!(ended["message"].as_str().is_some_and(|text| text.contains(cause)), "{ended}");
    }
    ns.until_event("plain", "Failed", cause).await;
    let pod = ns.until_waiting("restarted", "c", "CrashLoopBackOff").await;
    let status = container_status(&pod, "c");
    assert_eq!(status["lastState"]["terminated"]["reason"], "StartError", "{status}");
    assert_eq!(status["lastState"]["terminated"]["exitCode"], 128);
    assert!(status["restartCount"].as_u64() >= Some(1), "{status}");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_container_config_is_retried_until_it_is_valid() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("config-error").await?;
    let security = json!({"runAsNonRoot": true});
    ns.pod("nonroot", json!({"securityContext": security, "containers": [{}]})).await?;
    let missing = json!({"env": [{"name": "A", "valueFrom":
        {"configMapKeyRef": {"name": "late", "key": "a"}}}]});
    ns.pod("unset", json!({"containers": [missing]})).await?;
    let pod = ns.until_waiting("nonroot", "c", "CreateContainerConfigError").await;
    let waiting = &container_status(&pod, "c")["state"]["waiting"];
    let text = waiting["message"].as_str().unwrap_or_default();
    assert!(text.starts_with("container has runAsNonRoot and image will run as root"), "{text}");
    ns.until_waiting("unset", "c", "CreateContainerConfigError").await;
    ns.post("v1/configmaps", json!({"metadata": {"name": "late"}, "data": {"a": "1"}})).await?;
    ns.until_ready("unset").await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn termination_message_is_read_from_its_file_or_the_log() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("termination-message").await?;
    let once = |container: Value| json!({"restartPolicy": "Never", "containers": [container]});
    let default_path = "echo from the file > /dev/termination-log; exit 3";
    ns.pod("default", once(shell(default_path))).await?;
    let path = json!({"terminationMessagePath": "/tmp/message"});
    ns.pod("path", once(with(shell("printf elsewhere > /tmp/message"), path))).await?;
    let fallback = json!({"terminationMessagePolicy": "FallbackToLogsOnError"});
    ns.pod("log", once(with(shell("echo from the log; exit 1"), fallback))).await?;
    let cases = [
        ("default", 3, "Error", "from the file\n"),
        ("path", 0, "Completed", "elsewhere"),
        ("log", 1, "Error", "from the log\n"),
    ];
    for (name, code, reason, message) in cases {
        let (_, pod) = ns.until_finished(name).await;
        let ended = &container_status(&pod, "c")["state"]["terminated"];
        let found = (&ended["exitCode"], &ended["reason"], &ended["message"]);
        assert_eq!(found, (&json!(code), &json!(reason), &json!(message)), "{name}");
    }
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn crashing_container_backs_off_and_keeps_its_previous_log() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("crash").await?;
    ns.run("crash", "echo run $(cat /proc/sys/kernel/random/uuid); exit 1").await?;
    let backs_off = |pod: &Value| {
        waiting_reason(pod, "c") == "CrashLoopBackOff"
            && container_status(pod, "c")["restartCount"] == 1
    };
    let pod = ns.until("crash", "backs off after one restart", backs_off).await;
    let waiting = &container_status(&pod, "c")["state"]["waiting"];
    let text = waiting["message"].as_str().unwrap_or_default();
    let message = "back-off 10s restarting failed container=c pod=crash_crash(";
    assert!(text.starts_with(message), "{text}");
    let logs = async |pod: &str| tokio::try_join!(ns.logs(pod, &[]), ns.logs(pod, &["-p"]));
    suite::wait::until("the last crash is the previous log while the container waits", || async {
        logs("crash")
            .await
            .is_ok_and(|(current, previous)| current.starts_with("run ") && current == previous)
    })
    .await;
    ns.run("once", &format!("mkdir /dev/shm/ran 2>&- && exec echo first; echo second; {SLEEP}"))
        .await?;
    suite::wait::until("a running container has the previous log beside its own", || async {
        logs("once")
            .await
            .is_ok_and(|(current, previous)| current == "second\n" && previous == "first\n")
    })
    .await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_pod_is_killed_after_its_grace_period() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("grace-period").await?;
    let ignores = shell("trap '' TERM; while :; do sleep 0.1; done");
    let (short, long) = (1, 30);
    for (name, seconds, container) in
        [("ignores", short, ignores), ("exits", long, shell(EXIT_ON_SIGTERM))]
    {
        let spec = json!({"terminationGracePeriodSeconds": seconds, "containers": [container]});
        ns.pod(name, spec).await?;
    }
    for name in ["ignores", "exits"] {
        ns.until_ready(name).await;
        ns.delete("v1/pods", name).await?;
    }
    for name in ["ignores", "exits"] {
        until(&format!("{name} is gone"), || async { ns.get_pod(name).await.is_err() }).await;
    }
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn init_containers_run_in_order_and_sidecars_are_restarted() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("init").await?;
    let mount = json!({"volumeMounts": [{"name": "notes", "mountPath": "/notes"}]});
    let writes = |name: &str, script: &str| {
        let script = format!("echo {name} >> /notes/all; {script}");
        with(with(shell(&script), mount.clone()), json!({"name": name}))
    };
    let started = "test -f /notes/all && sleep 0.3";
    let probe = lenient(json!({"exec": {"command": ["sh", "-c", started]}}));
    let sidecar = with(
        writes("sidecar", "until rm /notes/end; do sleep 0.1; done"),
        json!({"restartPolicy": "Always", "startupProbe": probe}),
    );
    let app = with(shell(&format!("cat /notes/all; {SLEEP}")), mount.clone());
    let spec = json!({
        "initContainers": [writes("first", "sleep 0.3"), sidecar, writes("second", "true")],
        "containers": [app],
        "volumes": [{"name": "notes", "emptyDir": {}}],
    });
    ns.pod("order", spec).await?;
    let pod = ns.until_ready("order").await;
    assert_eq!(ns.logs("order", &["-c", "c"]).await?, "first\nsidecar\nsecond\n");
    assert!(container_status(&pod, "sidecar")["state"]["running"].is_object());
    assert_eq!(container_status(&pod, "first")["state"]["terminated"]["reason"], "Completed");
    ns.exec("order", "touch /notes/end").await?;
    let restarted = |pod: &Value| container_status(pod, "sidecar")["restartCount"] == 1;
    let pod = ns.until("order", "has a restarted sidecar", restarted).await;
    assert_eq!(container_status(&pod, "c")["restartCount"], 0);
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_init_container_keeps_containers_from_starting() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("init-failure").await?;
    for (name, policy) in [("once", "Never"), ("retried", "Always")] {
        let init = with(shell("exit 4"), json!({"name": "i"}));
        let spec = json!({"restartPolicy": policy, "containers": [{}], "initContainers": [init]});
        ns.pod(name, spec).await?;
    }
    let (phase, pod) = ns.until_finished("once").await;
    assert_eq!((phase.as_str(), waiting_reason(&pod, "c")), ("Failed", "PodInitializing"));
    let pod = ns.until_waiting("retried", "i", "CrashLoopBackOff").await;
    assert_eq!(pod["status"]["phase"], "Pending");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn hooks_run_after_start_and_before_stop() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("hooks").await?;
    let print = |text: &str| {
        let script = format!("echo {text} > /proc/1/fd/1");
        json!({"exec": {"command": ["sh", "-c", script]}})
    };
    let listener =
        "touch /www/up /www/started-http /www/stopped-exec; httpd -f -vv -p 8080 -h /www 2>&1";
    ns.run("listener", listener).await?;
    let pod = ns.until_ready("listener").await;
    let ip = pod["status"]["podIP"].as_str().context("an address")?.to_owned();
    until("the listener answers", || async {
        ns.exec("listener", "wget -q -O /dev/null http://127.0.0.1:8080/up").await.is_ok()
    })
    .await;
    let get = |path: &str| json!({"httpGet": {"host": ip.clone(), "port": 8080, "path": path}});
    let hooks = |start: Value, stop: Value| {
        let hooks = json!({"lifecycle": {"postStart": start, "preStop": stop}});
        let container = with(shell(&format!("echo up; {EXIT_ON_SIGTERM}")), hooks);
        json!({"terminationGracePeriodSeconds": 20, "containers": [container]})
    };
    ns.pod("exec", hooks(print("started"), get("/stopped-exec"))).await?;
    ns.pod("http", hooks(get("/started-http"), print("stopping"))).await?;
    ns.pod("fails", hooks(json!({"exec": {"command": ["false"]}}), print("x"))).await?;
    ns.until_ready("exec").await;
    ns.until_ready("http").await;
    until("the first hook's output is in the log", || async {
        ns.logs("exec", &[]).await.unwrap_or_default().contains("started\n")
    })
    .await;
    let mut follow = ns.kubectl.spawn(&["logs", "http", "-f"])?;
    let mut log = BufReader::new(follow.stdout.take().context("stdout is piped")?).lines();
    assert_eq!(log.next_line().await?.as_deref(), Some("up"));
    ns.delete("v1/pods", "http").await?;
    ns.delete("v1/pods", "exec").await?;
    assert_eq!(log.next_line().await?.as_deref(), Some("stopping"));
    assert_eq!(log.next_line().await?, None, "the log ends with its container");
    until("both HTTP hooks were requested", || async {
        let seen = ns.logs("listener", &[]).await.unwrap_or_default();
        seen.contains("started-http") && seen.contains("stopped-exec")
    })
    .await;
    ns.until_event("fails", "FailedPostStartHook", "PostStartHook failed").await;
    cluster.release().await
}
