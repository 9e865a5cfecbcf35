//! `log [ZONES...] [FORMAT] { class CLASSES... }`: logs queries, with the placeholders of CoreDNS.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use crate::message::{CODES, Request, Response};
use crate::names;
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::Name;
use std::time::Duration;

const CLASSES: &str = "all, success, denial, error";
const COMMON: &str = "{remote}:{port} - {>id} \"{type} {class} {name} {proto} {size} {>do} \
    {>bufsize}\" {rcode} {>rflags} {rsize} {duration}";

#[derive(Debug)]
pub(crate) struct Settings {
    zones: Vec<Name>,
    classes: Vec<String>,
    format: String,
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    let mut classes = Vec::new();
    for option in &directive.body {
        match option.name.as_str() {
            "class" => classes.extend(option.args.iter().cloned()),
            _ => return Err(option.unknown("log", "class")),
        }
        if let Some(unknown) =
            classes.iter().find(|class| !CLASSES.split(", ").any(|one| one == *class))
        {
            return Err(
                option.error(format!("log: unknown class {unknown:?}; supported are {CLASSES}"))
            );
        }
    }
    let mut rest = directive.clone();
    let format = rest.args.pop_if(|last| last.contains('{')).unwrap_or_else(|| COMMON.into());
    let format = format.replace("{combined}", "{common} \"{>opcode}\"").replace("{common}", COMMON);
    block.log.push(Settings { zones: names::zones(&rest, 0)?, classes, format });
    Ok(())
}

impl Settings {
    pub(crate) fn selects(&self, request: &Request, response: &Response) -> bool {
        let class = match response.code {
            ResponseCode::NoError if !response.answers.is_empty() => "success",
            ResponseCode::NoError | ResponseCode::NXDomain => "denial",
            _ => "error",
        };
        names::is_in(&request.query.name, &self.zones)
            && (self.classes.is_empty()
                || self.classes.iter().any(|one| one == "all" || one == class))
    }

    /// Fills in the format; `pod` is the client's namespace and name.
    pub(crate) fn line(
        &self,
        request: &Request,
        response: &Response,
        bytes: usize,
        duration: Duration,
        pod: Option<(String, String)>,
    ) -> String {
        let (namespace, pod) = pod.unwrap_or_else(|| ("-".into(), "-".into()));
        let value = |name: &str| {
            Some(match name {
                "remote" if request.client.is_ipv6() => format!("[{}]", request.client.ip()),
                "remote" => request.client.ip().to_string(),
                "port" => request.client.port().to_string(),
                "type" => request.query.query_type.to_string(),
                "class" => request.query.query_class.to_string(),
                "name" => request.query.name.to_string(),
                "proto" => if request.is_tcp { "tcp" } else { "udp" }.into(),
                "size" => request.size.to_string(),
                "rcode" => code(response.code).into(),
                "rsize" => bytes.to_string(),
                "duration" => format!("{:.9}s", duration.as_secs_f64()),
                ">id" => request.id.to_string(),
                ">opcode" => "0".into(),
                ">do" => request.dnssec_ok().to_string(),
                ">bufsize" => request.max_bytes().to_string(),
                ">rflags" => flags(request, response),
                "/kubernetes/client-namespace" => namespace.clone(),
                "/kubernetes/client-pod-name" => pod.clone(),
                _ if name == "local" || name.starts_with('/') => "-".into(),
                _ => return None,
            })
        };
        let mut parts = self.format.split('{');
        let mut line = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            match part.split_once('}').and_then(|(name, rest)| Some((value(name)?, rest))) {
                Some((value, rest)) => line.extend([value.as_str(), rest]),
                None => line.extend(["{", part]),
            }
        }
        line
    }
}

fn flags(request: &Request, response: &Response) -> String {
    let flags = [
        (true, "qr"),
        (response.is_authoritative, "aa"),
        (response.is_truncated, "tc"),
        (response.recursion_desired.unwrap_or(request.recursion_desired), "rd"),
        (response.recursion_available, "ra"),
        (request.checking_disabled, "cd"),
    ];
    flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| *flag).collect::<Vec<_>>().join(",")
}

/// Name of a response code in logs and metrics.
pub(crate) fn code(code: ResponseCode) -> &'static str {
    CODES.get(usize::from(u16::from(code))).unwrap_or(&"OTHER")
}
