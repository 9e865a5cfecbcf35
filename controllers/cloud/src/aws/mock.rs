//! A scripted server on loopback in place of AWS, for responses that the emulator never gives.
//!
//! Its clients get all endpoints from it, and see neither the variables nor the files of this machine.

use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::{collections::VecDeque, sync::Arc};

use super::cluster::Cluster;
use super::config::Config;
use super::environment::Settings;
use super::error::Result;

pub(super) const CONFIG: &str = "[Global]\nRegion=eu-west-1\nVPC=vpc-1\nKubernetesClusterID=test\n";
pub(super) const KEYS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "variable"), ("AWS_SECRET_ACCESS_KEY", "made-up")];

#[derive(Default)]
struct Script {
    /// Words of a request, with the status and the body of its response.
    steps: VecDeque<(String, u16, String)>,
    unexpected: Vec<String>,
}

/// Dropping it asserts that exactly the expected requests have arrived.
pub(super) struct Mock {
    pub(super) url: String,
    script: Arc<Mutex<Script>>,
    directory: tempfile::TempDir,
}

impl Mock {
    pub(super) async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let mock = Self {
            url,
            script: Arc::default(),
            directory: tempfile::tempdir().expect("a directory"),
        };
        let script = mock.script.clone();
        let service = service_fn(move |request| respond(script.clone(), request));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(
                    http1::Builder::new().serve_connection(TokioIo::new(stream), service.clone()),
                );
            }
        });
        mock
    }

    /// Expects a request that contains all `words`.
    pub(super) fn raw(&self, words: &str, status: u16, body: &str) {
        self.script.lock().steps.push_back((words.into(), status, body.into()));
    }

    /// Expects a query, whose action is the first of `words`.
    pub(super) fn ok(&self, words: &str, result: &str) {
        let action = words.split(' ').next().unwrap_or_default();
        self.raw(words, 200, &xml(&format!("{action}Response"), result));
    }

    pub(super) fn error(&self, words: &str, status: u16, code: &str) {
        self.raw(words, status, &xml("Response/Errors/Error/Code", code));
    }

    /// Expects the check of the VPC.
    pub(super) fn vpc(&self, words: &str) {
        self.ok(&format!("DescribeVpcs vpc-1 {words}"), &xml("vpcSet/item/vpcId", "vpc-1"));
    }

    /// Writes a file and returns its path.
    pub(super) fn file(&self, name: &str, text: &str) -> String {
        let path = self.directory.path().join(name);
        std::fs::write(&path, text).expect("a writable directory");
        path.display().to_string()
    }

    pub(super) async fn connect(
        &self,
        config: &str,
        variables: &[(&str, &str)],
    ) -> Result<Cluster> {
        let mut all: Settings =
            variables.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        for name in ["AWS_ENDPOINT_URL", "AWS_EC2_METADATA_SERVICE_ENDPOINT"] {
            all.insert(name.into(), self.url.clone());
        }
        Cluster::discover(Config::parse(config)?, all).await
    }
}

impl Drop for Mock {
    fn drop(&mut self) {
        let Script { steps, unexpected } = &*self.script.lock();
        let is_done = steps.is_empty() && unexpected.is_empty();
        assert!(
            is_done || std::thread::panicking(),
            "missing: {steps:?}; unexpected: {unexpected:?}"
        );
    }
}

async fn respond(
    script: Arc<Mutex<Script>>,
    request: Request<Incoming>,
) -> http::Result<Response<String>> {
    let (head, body) = request.into_parts();
    let text = format!("{head:?} {:?}", body.collect().await.unwrap_or_default().to_bytes());
    let mut script = script.lock();
    match script.steps.pop_front() {
        Some((words, status, body)) if words.split(' ').all(|word| text.contains(word)) => {
            Response::builder().status(status).body(body)
        }
        step => {
            let complaint = format!("{text} instead of {:?}", step.map(|step| step.0));
            script.unexpected.push(complaint.clone());
            Response::builder()
                .status(400)
                .body(xml("Response/Error/Message", &quick_xml::escape::escape(complaint)))
        }
    }
}

/// Wraps content in the elements of a path.
pub(super) fn xml(path: &str, content: &str) -> String {
    path.rsplit('/').fold(content.to_owned(), |inner, name| format!("<{name}>{inner}</{name}>"))
}

/// Elements from words of the form `path=text`.
pub(super) fn fields(words: &str) -> String {
    words
        .split_whitespace()
        .filter_map(|word| word.split_once('='))
        .map(|(path, text)| xml(path, text))
        .collect()
}
