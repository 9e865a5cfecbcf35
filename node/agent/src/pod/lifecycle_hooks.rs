//! Lifecycle hooks of containers: `postStart` and `preStop`.

use super::probe::check::Target;
use super::probe::{http, run_command};
use crate::ctx::Ctx;
use crate::timestamps::seconds;
use client::events::Type;
use k8s_openapi::api::core::v1::{HTTPGetAction, LifecycleHandler, Pod};
use std::time::Duration;

const USER_AGENT: &str = "kube-lifecycle/1.37";

/// Runs a hook to its end.
pub(crate) async fn run(
    ctx: &Ctx,
    pod: &Pod,
    target: &Target,
    hook: &LifecycleHandler,
    timeout: Duration,
) -> Result<(), String> {
    if let Some(action) = &hook.exec {
        let command = action.command.clone().unwrap_or_default();
        let command_text = command.join(" ");
        let ended = run_command(&*ctx.runtime, &target.id, command, timeout).await;
        return match ended.map_err(|error| error.to_string())? {
            (0, _) => Ok(()),
            (code, output) => Err(format!("command '{command_text}' exited with {code}: {output}")),
        };
    }
    if let Some(action) = &hook.http_get {
        return get(ctx, pod, target, action, timeout).await;
    }
    if let Some(action) = &hook.sleep {
        let duration = seconds(action.seconds);
        tokio::time::sleep(duration.min(timeout)).await;
        return if duration <= timeout {
            Ok(())
        } else {
            Err("the sleep is longer than the grace period".into())
        };
    }
    Err("invalid handler: it has neither exec, httpGet nor sleep".into())
}

/// Sends a hook's request. As in upstream's `runHTTPHandler`, any response is a success, and a server without TLS
/// gets the request again in plain text, without credentials.
async fn get(
    ctx: &Ctx,
    pod: &Pod,
    target: &Target,
    action: &HTTPGetAction,
    timeout: Duration,
) -> Result<(), String> {
    let (request, began) = (target.request(action, USER_AGENT)?, tokio::time::Instant::now());
    let Err(failure) = request.send(timeout).await else { return Ok(()) };
    if matches!(failure, http::Failure::NoTls) {
        let mut plain = HTTPGetAction { scheme: None, ..action.clone() };
        plain
            .http_headers
            .get_or_insert_default()
            .retain(|one| !one.name.eq_ignore_ascii_case("authorization"));
        if target
            .request(&plain, USER_AGENT)?
            .send(timeout.saturating_sub(began.elapsed()))
            .await
            .is_ok()
        {
            let note = format!(
                "request to HTTPS lifecycle hook {} got HTTP response, retry with HTTP succeeded",
                request.address()
            );
            ctx.events.pod(pod, Type::Warning, "LifecycleHTTPFallback", &note);
            return Ok(());
        }
    }
    Err(request.describe(&failure))
}
