//! Table of the calls under `/gateway/` that need a login.

use crate::call::Call;
use crate::failure::not_found;
use crate::gateway::Gateway;
use crate::user::User;
use api::status::Status;
use serde_json::{Value, json};

pub(crate) async fn answer(gateway: &Gateway, user: User, call: Call) -> Result<Value, Status> {
    match (call.method.as_str(), call.uri.path()) {
        ("GET", "/gateway/session") => gateway.describe(&user).await,
        ("POST", "/gateway/tokens") if gateway.is_local() => {
            Ok(json!({"token": gateway.one_time_token()}))
        }
        ("GET", "/gateway/history") => crate::history::get(user, call).await,
        ("GET", "/gateway/why") => crate::why::get(user, call, !gateway.is_local()).await,
        ("GET", "/gateway/drills/scenarios") => Ok(crate::drills::scenarios()),
        ("POST", "/gateway/drills/plan") => gateway.drills.plan(user, call).await,
        ("POST", "/gateway/drills") => gateway.drills.start(user, call).await,
        ("DELETE", "/gateway/drills") => gateway.drills.stop(user, call).await,
        ("GET", "/gateway/drills/report") => gateway.drills.report(user, call).await,
        (method, path) => Err(not_found(&format!("{method} {path}"))),
    }
}
