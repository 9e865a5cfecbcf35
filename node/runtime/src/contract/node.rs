//! A driver under test, with the demo image.

use crate::image::{DEMO, build_busybox};
use crate::{
    Config, ContainerConfig, ContainerState, Exec, Exit, Result, Runtime, Sandbox, SandboxConfig,
    Session,
};
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use stdx::wait::{until_some, wait_until};
use tokio::io::AsyncReadExt;

/// A grace period that no container of a test needs.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);
/// A script that logs `up` and runs until it is killed.
pub(crate) const FOREVER: &str = "echo up; while :; do sleep 1; done";

pub(crate) struct Node {
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) config: Config,
    /// Directory for logs and volumes.
    pub(crate) dir: PathBuf,
    /// Settings of all sandboxes.
    pub(crate) sandbox_template: SandboxConfig,
    driver: &'static str,
    /// Number of the latest container. Engines reject a name and attempt that is in use.
    attempt: AtomicU32,
}

impl Node {
    /// Opens a driver that has no image.
    pub(crate) fn without_image(driver: &'static str, config: Config, dir: &Path) -> Self {
        let sandbox_template = SandboxConfig {
            name: "web".into(),
            namespace: "default".into(),
            hostname: "web-host".into(),
            log_dir: dir.to_owned(),
            ..SandboxConfig::default()
        };
        let runtime = crate::open(driver, config.clone()).unwrap();
        Self { runtime, config, dir: dir.to_owned(), sandbox_template, driver, attempt: 0.into() }
    }

    /// Opens a driver and imports the demo image, unless its engine has it.
    pub(crate) async fn open(driver: &'static str, config: Config, dir: &Path) -> Self {
        let node = Self::without_image(driver, config, dir);
        until_some("the runtime is ready", || async { node.runtime.check_ready().await.ok() })
            .await;
        if node.runtime.resolve_image(DEMO).await.unwrap().is_none() {
            let archive = dir.join("demo.tar");
            build_busybox(Path::new("/usr/bin/busybox"), &archive).unwrap();
            node.runtime.import_image(&archive).await.unwrap();
        }
        node
    }

    /// Opens the driver again, as a restarted agent does.
    pub(crate) fn reopen(&self) -> Arc<dyn Runtime> {
        crate::open(self.driver, self.config.clone()).unwrap()
    }

    /// Settings of a new pod's sandbox.
    pub(crate) fn sandbox_config(&self) -> SandboxConfig {
        let uid = format!("{:08x}", rand::random::<u32>());
        SandboxConfig { cgroup: format!("pod{uid}"), uid, ..self.sandbox_template.clone() }
    }

    pub(crate) async fn sandbox(&self) -> Sandbox {
        self.runtime.run_pod_sandbox(self.sandbox_config()).await.unwrap()
    }

    /// Settings of a container that runs a script. [`Self::log`] is its log from now on.
    pub(crate) fn shell(&self, script: &str) -> ContainerConfig {
        let attempt = self.attempt.fetch_add(1, Ordering::Relaxed) + 1;
        ContainerConfig {
            name: "main".into(),
            attempt,
            image: DEMO.into(),
            command: ["sh", "-c", script].map(str::to_owned).to_vec(),
            log_path: Some(self.log_path()),
            ..ContainerConfig::default()
        }
    }

    fn log_path(&self) -> PathBuf {
        self.dir.join(format!("{}.log", self.attempt.load(Ordering::Relaxed)))
    }

    pub(crate) async fn start(&self, sandbox: &Sandbox, config: ContainerConfig) -> String {
        let id = self.runtime.create_container(&sandbox.id, config).await.unwrap();
        self.runtime.start_container(&id).await.unwrap();
        id
    }

    pub(crate) async fn exit(&self, id: &str) -> Exit {
        until_some("the container has exited", || async {
            match self.runtime.inspect_container(id).await.unwrap().state {
                ContainerState::Exited(exit) => Some(exit),
                _ => None,
            }
        })
        .await
    }

    /// Runs a container in a new sandbox. It has to succeed.
    pub(crate) async fn succeeds(&self, config: ContainerConfig) {
        let id = self.start(&self.sandbox().await, config).await;
        assert_eq!(self.exit(&id).await.code, 0, "{:?}", self.log());
    }

    /// Output of a script that is executed in a running container. It has to succeed.
    pub(crate) async fn run_in(&self, id: &str, script: &str) -> String {
        let exec = command(&["sh", "-c", &format!("exec 2>&1; {script}")]);
        let (text, code) = output(self.runtime.exec(id, exec).await.unwrap()).await;
        assert_eq!(code.unwrap(), 0, "{script}: {text}");
        text
    }

    /// Waits for the line `up`. A signal right after the start may reach `runc init` instead of the program.
    pub(crate) async fn until_up(&self) {
        self.until_logged("stdout F up").await;
    }

    pub(crate) async fn until_logged(&self, line: &str) {
        wait_until(&format!("{line:?} is logged"), || self.log().contains(line)).await;
    }

    /// Lines of the latest container's log, without timestamps.
    pub(crate) fn log(&self) -> HashSet<String> {
        let text = std::fs::read_to_string(self.log_path()).unwrap_or_default();
        text.lines().filter_map(|line| Some(line.split_once(' ')?.1.to_owned())).collect()
    }
}

pub(crate) fn command(words: &[&str]) -> Exec {
    let command = words.iter().map(|word| (*word).to_owned()).collect();
    Exec { command, stdout: true, stderr: true, ..Exec::default() }
}

pub(crate) async fn output(mut session: Session) -> (String, Result<i32>) {
    let mut text = String::new();
    session.stdout.take().unwrap().read_to_string(&mut text).await.unwrap();
    (text, session.exit.await.unwrap())
}
