//! The logs of a worker's Pod; see [`crate::pod_logs`]. No failure here keeps a Pod from running or ending.

use super::Worker;
use crate::pod_logs;

impl Worker {
    fn logs_name(&self) -> String {
        let id = &self.handle.id;
        pod_logs::name(&id.namespace, &id.name, &id.uid)
    }

    pub(super) fn create_log_dir(&self) {
        if let Err(error) = self.ctx.config.logs().create(&self.logs_name()) {
            tracing::warn!(pod = %self.handle.id, %error, "directory in --pod-logs-dir not created");
        }
    }

    /// Creates the links that are missing.
    pub(super) fn link_logs(&self) {
        let (id, logs) = (&self.handle.id, self.ctx.config.logs());
        let mut containers = self.runtime_pod.containers.iter();
        if let Err(error) = containers.try_for_each(|one| logs.link(&id.namespace, &id.name, one)) {
            tracing::warn!(pod = %id, %error, "container log not linked in --node-log-dir");
        }
    }

    /// Forgets containers that the runtime has removed, and removes their logs.
    pub(super) fn forget_containers(&mut self, is_removed: impl Fn(&runtime::Container) -> bool) {
        let removed = self.runtime_pod.containers.extract_if(.., |one| is_removed(one));
        for log in removed.filter_map(|one| one.config.log_path) {
            if let Err(error) = self.ctx.config.logs().remove_instance(&log) {
                tracing::warn!(path = %log.display(), %error, "container log not removed");
            }
        }
    }

    pub(super) async fn remove_logs(&self) {
        let (ctx, name) = (self.ctx.clone(), self.logs_name());
        if let Ok(Err(error)) =
            tokio::task::spawn_blocking(move || ctx.config.logs().remove(&name)).await
        {
            tracing::warn!(pod = %self.handle.id, %error, "container logs not removed");
        }
    }
}
