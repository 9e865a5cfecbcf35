//! Tests with scripted responses: a real API server doesn't fail between two given requests.

use super::*;
use parking_lot::Mutex;
use std::sync::Arc;

/// Expected end of the URL, status code, and body.
type Exchange = (&'static str, u16, &'static str);

struct Script(Mutex<VecDeque<Exchange>>);

#[async_trait::async_trait]
impl client::Transport for Script {
    async fn send(
        &self,
        request: http::Request<Bytes>,
    ) -> Result<crate::response::Response, Error> {
        let (end, code, body) = self.0.lock().pop_front().unwrap_or(("", 404, ""));
        assert!(request.uri().to_string().ends_with(end), "{} lacks {end}", request.uri());
        Ok(crate::response::content(code, "application/json", format!("{body}\n").into()))
    }

    fn is_local(&self) -> bool {
        false
    }
}

async fn updates(script: &[Exchange]) -> String {
    let client = Client::over(Arc::new(Script(Mutex::new(script.to_vec().into()))), "");
    let mut watch = ListWatch::new(
        client,
        Source { path: "/a".into(), form: Form::Table, ..Source::default() },
    );
    let mut names = Vec::new();
    while let Ok(update) = watch.next().await {
        names.push(format!("{update:?}").split('(').next().unwrap().to_owned());
    }
    names.join(" ")
}

const LIST: Exchange = ("limit=250", 200, r#"{"metadata":{"resourceVersion":"5"},"rows":[{}]}"#);

#[tokio::test(start_paused = true)]
async fn a_list_continues_at_the_page_that_failed() {
    let first = ("", 200, r#"{"metadata":{"continue":"c"},"rows":[{}]}"#);
    let script = [first, ("continue=c", 503, ""), ("continue=c", 200, LIST.2)];
    assert_eq!(updates(&script).await, "Reset Put Retrying Put Synced");
}

#[tokio::test(start_paused = true)]
async fn a_watch_resumes_after_its_last_event() {
    let event = r#"{"type":"DELETED","object":{"kind":"Table","metadata":{"resourceVersion":"7"},"rows":[{}]}}"#;
    let script = [LIST, ("Version=5", 200, event), ("Version=7", 503, ""), ("Version=7", 200, "")];
    assert_eq!(updates(&script).await, "Reset Put Synced Removed Retrying Synced");
}

#[tokio::test(start_paused = true)]
async fn an_expired_or_refused_watch_lists_again() {
    for code in [410, 403, 405] {
        let script = [LIST, ("Version=5", code, ""), LIST];
        assert_eq!(updates(&script).await, "Reset Put Synced Reset Put Synced");
    }
}

#[tokio::test(start_paused = true)]
async fn a_forbidden_list_is_final() {
    assert_eq!(updates(&[("", 403, ""), LIST]).await, "");
}
