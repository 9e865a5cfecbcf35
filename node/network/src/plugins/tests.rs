//! The protocol, with a shell script as plugin: real ones can't be made to fail or hang.

use super::*;
use serde_json::json;

/// Logs its call, then runs the file `PLUGIN.COMMAND` if there is one.
const SCRIPT: &str = r#"#!/bin/sh
cat >"$0.$CNI_COMMAND.input"
echo "${0##*/}.$CNI_COMMAND" >>"${0%/*}/calls"
[ -f "$0.$CNI_COMMAND" ] && . "$0.$CNI_COMMAND"
echo '{"ips": [{"address": "10.1.0.2/24"}]}'
"#;

struct Node(tempfile::TempDir);

impl Node {
    fn new() -> Self {
        let node = Self(tempfile::tempdir().unwrap());
        node.write("script", SCRIPT);
        for name in ["a", "b"] {
            // By another process: a file that a forked test still has open for writing can't be executed.
            let status = std::process::Command::new("install")
                .args(["script", name])
                .current_dir(&node.0)
                .status();
            assert!(status.unwrap().success());
        }
        let plugins = json!([{"type": "a"}, {"type": "b", "capabilities": {"portMappings": true}}]);
        let list = json!({"name": "n", "cniVersion": "1.0.0", "cniVersions": ["1.1.0", "9.0.0"], "plugins": plugins});
        node.write("10.conflist", &list.to_string());
        node
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    /// Reads and removes a file.
    fn take(&self, name: &str) -> String {
        let path = self.0.path().join(name);
        let text = fs::read_to_string(&path).unwrap();
        fs::remove_file(path).unwrap();
        text.trim().replace('\n', " ")
    }

    fn input(&self, call: &str) -> Value {
        serde_json::from_str(&self.take(&format!("{call}.input"))).unwrap()
    }

    /// The client of a newly started agent.
    fn plugins(&self) -> Plugins {
        let dir = self.0.path();
        Plugins::new(
            dir,
            Some(Config {
                conf_dir: dir.into(),
                bin_dirs: vec![dir.into()],
                timeout: Config::TIMEOUT,
            }),
        )
    }

    async fn add(&self) -> Result<PodAddress, Error> {
        let pod = PodRequest {
            uid: "u".into(),
            name: "default/web".into(),
            netns: self.0.path().join("netns"),
        };
        let capabilities =
            serde_json::from_value(json!({"portMappings": [1], "bandwidth": 2})).unwrap();
        self.plugins().add(&pod, capabilities).await
    }
}

#[tokio::test]
async fn del_mirrors_add_after_a_restart_and_a_change_of_the_configuration() {
    let node = Node::new();
    assert_eq!(node.add().await.unwrap(), node.add().await.unwrap());
    assert_eq!(node.input("a.ADD"), json!({"name": "n", "cniVersion": "1.1.0", "type": "a"}));
    let second = node.input("b.ADD");
    assert_eq!(second["runtimeConfig"], json!({"portMappings": [1]}));
    assert_eq!(second["prevResult"]["ips"][0]["address"], "10.1.0.2/24");
    node.write("05.conf", r#"{"name": "other", "type": "b"}"#);
    for _ in 0..2 {
        node.plugins().delete("u").await.unwrap();
    }
    assert_eq!(node.input("b.DEL"), second);
    node.add().await.unwrap();
    assert_eq!(node.take("calls"), "a.ADD b.ADD b.DEL a.DEL b.ADD");
}

#[tokio::test]
async fn a_failed_add_is_undone_and_reported_with_its_cause() {
    let node = Node::new();
    for (script, cause) in [
        (
            r#"echo '{"msg": "full", "details": "no address"}'; exit 1"#,
            r#"type="b" failed (ADD): full; no address"#,
        ),
        ("echo panic >&2; exit 2", "exit status: 2: panic"),
        ("echo text; exit", "not a JSON object"),
        ("echo {}; exit", "eth0 no address"),
    ] {
        node.write("b.ADD", script);
        let error = node.add().await.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
        assert_eq!(node.take("calls"), "a.ADD b.ADD b.DEL a.DEL");
        assert!(node.plugins().uids().is_empty());
    }
}

#[tokio::test]
async fn a_failed_del_is_repeated_until_the_configuration_is_corrected() {
    let node = Node::new();
    node.add().await.unwrap();
    node.write("b.DEL", "exit 1");
    node.plugins().delete("u").await.unwrap_err();
    assert_eq!(node.plugins().uids(), ["u"]);
    node.write("05.conf", r#"{"name": "n", "type": "a"}"#);
    node.plugins().delete("u").await.unwrap();
    assert_eq!(node.take("calls"), "a.ADD b.ADD b.DEL b.DEL a.DEL");
}

#[tokio::test]
async fn a_del_without_its_plugin_names_the_file_to_remove() {
    let node = Node::new();
    node.add().await.unwrap();
    node.take("b");
    let error = node.plugins().delete("u").await.unwrap_err().to_string();
    assert!(error.ends_with("/cni/u.json to skip its cleanup"), "{error}");
    node.take("cni/u.json");
    node.plugins().delete("u").await.unwrap();
}

#[tokio::test]
async fn an_interrupted_add_is_undone_before_the_next() {
    let node = Node::new();
    node.write("b.ADD", r#"rm "$0.ADD"; sleep 100"#);
    let hangs = async {
        while node.0.path().join("b.ADD").exists() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        added = node.add() => panic!("{added:?}"),
        () = hangs => {}
    }
    node.add().await.unwrap();
    assert_eq!(node.take("calls"), "a.ADD b.ADD b.DEL a.DEL a.ADD b.ADD");
}

#[tokio::test(start_paused = true)]
async fn a_plugin_that_hangs_times_out() {
    let node = Node::new();
    node.write("a.ADD", "sleep 100");
    node.write("a.STATUS", "sleep 100");
    assert!(node.add().await.unwrap_err().to_string().ends_with("(ADD): timed out after 120s"));
    assert!(
        node.plugins().check_ready().await.unwrap_err().to_string().contains("(STATUS): timed out")
    );
}

#[tokio::test]
async fn an_unusable_first_file_is_named_with_its_fault() {
    let node = Node::new();
    for (text, cause) in [
        ("{", "05.conf: EOF"),
        ("[]", "`name` is missing"),
        (r#"{"name": "n", "plugins": []}"#, "`plugins` is empty"),
        (r#"{"name": "n", "plugins": [1]}"#, "needs a `type`"),
        (r#"{"name": "n", "type": "./a"}"#, "a file name"),
        (r#"{"name": "n", "type": "c"}"#, r#"failed to find plugin "c""#),
        (r#"{"name": "n", "type": "a", "cniVersion": "2.0.0"}"#, "2.0.0 is not one of"),
    ] {
        node.write("05.conf", text);
        let error = node.plugins().check_ready().await.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn only_addresses_of_the_main_interface_count() {
    let found = address(&json!({
        "interfaces": [{"name": "cni0"}, {"name": "veth1"}, {"name": "eth0", "sandbox": "/n"}, {"name": "ifb"}],
        "ips": [{"address": "10.0.0.1/24", "interface": 0}, {"address": "fd00::2/64", "interface": 2},
            {"address": "10.0.0.2/24"}],
    }));
    let found = found.unwrap();
    assert_eq!(format!("{} {}", found.ips, found.host_interface), "fd00::2,10.0.0.2 veth1");
    assert_eq!(address(&json!({"ip4": {"ip": "10.0.0.3/24"}})).unwrap().ip.to_string(), "10.0.0.3");
}
