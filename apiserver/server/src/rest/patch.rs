//! PATCH: JSON patch, merge patch, strategic merge patch and server-side apply.
//!
//! The body is parsed before the object is read, but its errors are reported after that: a patch of
//! a missing object is 404, whatever its body. Server-side apply creates missing objects.

use api::codec::{self, ContentType, Strictness};
use api::facts::{registry, split_api_version};
use api::patch::{self, Apply, JsonPatch, strategic, text};
use api::status::{FieldError, Status};
use http::header;
use serde_json::{Map, Value};

use super::update::{self, Transform};
use super::write_options::{self, WriteOptions};
use super::{Answer, Call, create, input};
use crate::conversion::Versions;
use crate::fields;
use crate::kind::{Kind, settle};
use crate::request_info::Subresource;

/// Parsed patch.
enum Patch {
    /// RFC 6902.
    Json(JsonPatch),
    /// RFC 7386.
    Merge(Value),
    /// Strategic merge patch.
    Strategic(Value),
    /// Server-side apply.
    Apply(Value),
}

struct Patcher<'a> {
    call: &'a Call,
    /// Kind of the patched document.
    kind: &'a Kind,
    options: &'a WriteOptions,
    manager: String,
    /// The patch or its error.
    patch: Result<Patch, Status>,
    /// Duplicate and unknown fields of the patch itself.
    problems: Vec<String>,
}

pub(crate) async fn patch(call: &Call) -> Result<Answer, Status> {
    if call.info.name.is_empty() {
        return Err(super::not_allowed());
    }
    let media = media_type(call);
    let apply = media == "application/apply-patch+yaml";
    let built_in = call.kind.is_built_in();
    let known = match media {
        "application/json-patch+json" | "application/merge-patch+json" => true,
        "application/strategic-merge-patch+json" => built_in,
        _ => apply,
    };
    if !known {
        return Err(input::unsupported_patch(&call.kind));
    }
    let write = if apply { write_options::Write::Apply } else { write_options::Write::Patch };
    let options = WriteOptions::parse(&call.info.query, write)?;
    let mut problems = Vec::new();
    let patch = read(call, media, options.strictness, &mut problems);
    crate::audit::request_body(&call.body);
    let manager = options.manager_or(call.user_agent());
    let patcher =
        Patcher { call, kind: input::kind(call), options: &options, manager, patch, problems };
    let creates = apply && call.info.subresource.is_none();
    for _ in 0..update::ATTEMPTS {
        match update::run(call, &patcher, &options).await? {
            Some(answer) => return Ok(answer),
            None if creates => {}
            None => return Err(call.not_found()),
        }
        match patcher.create().await {
            // Another client has created the object since: patch it.
            Err(status) if status.reason == "AlreadyExists" => {}
            other => return other,
        }
    }
    Err(update::conflict(call))
}

/// Media type as sent: patch types are compared case-sensitively.
fn media_type(call: &Call) -> &str {
    let value = call.headers.get(header::CONTENT_TYPE);
    let text = value.and_then(|value| value.to_str().ok()).unwrap_or_default();
    text.split(';').next().unwrap_or_default().trim()
}

fn read(
    call: &Call,
    media: &str,
    strictness: Strictness,
    problems: &mut Vec<String>,
) -> Result<Patch, Status> {
    let body = &call.body;
    let is_lenient = strictness == Strictness::Ignore;
    match media {
        "application/json-patch+json" => {
            let parse = if is_lenient { JsonPatch::parse_leniently } else { JsonPatch::parse };
            let patch = parse(body).map_err(refused)?;
            let doubled = duplicates(body).into_iter().map(|text| format!("json patch {text}"));
            problems.extend(doubled.chain(patch.unknown()));
            Ok(Patch::Json(patch))
        }
        "application/merge-patch+json" => {
            let parse =
                if is_lenient { patch::merge::parse_leniently } else { patch::merge::parse };
            let patch = parse(body).map_err(refused)?;
            problems.extend(duplicates(body));
            Ok(Patch::Merge(patch))
        }
        "application/strategic-merge-patch+json" => {
            let (patch, doubled) = strategic::parse(body).map_err(refused)?;
            problems.extend(doubled);
            Ok(Patch::Strategic(patch))
        }
        _ => read_applied(call, problems).map(Patch::Apply),
    }
}

fn duplicates(body: &[u8]) -> Vec<String> {
    codec::parse(body, ContentType::Json).map(|(_, problems)| problems).unwrap_or_default()
}

/// Parses the configuration of a server-side apply.
fn read_applied(call: &Call, problems: &mut Vec<String>) -> Result<Value, Status> {
    let empty = call.body.iter().all(u8::is_ascii_whitespace);
    let value = if empty {
        Value::Object(Map::new())
    } else {
        let (value, found) = codec::parse(&call.body, ContentType::Yaml).map_err(|error| {
            // Upstream parses a body that looks like JSON at a later stage.
            let stage = match call.body.trim_ascii_start().first() {
                Some(b'{') => "error decoding patch: error converting YAML to JSON",
                _ => "error encoding patch",
            };
            Status::bad_request(&format!("{stage}: {error}"))
        })?;
        problems.extend(found);
        value
    };
    if !value.is_object() && !value.is_null() {
        let what = match &value {
            Value::Array(_) => "array",
            Value::String(_) => "string",
            Value::Bool(_) => "bool",
            _ => "number",
        };
        return Err(Status::bad_request(&format!(
            "error decoding patch: error unmarshaling JSON: while decoding JSON: json: cannot \
             unmarshal {what} into Go value of type map[string]interface {{}}"
        )));
    }
    let (api_version, kind) = (fields::text(&value, "/apiVersion"), fields::text(&value, "/kind"));
    let gvk = input::kind(call).gvk();
    if api_version != gvk.api_version() || kind != gvk.kind {
        let what = patch::printed_kind(api_version, kind);
        return Err(Status::bad_request(&format!("invalid object type: {what}")));
    }
    Ok(value)
}

/// Converts a patch error to a status.
fn refused(error: patch::Error) -> Status {
    let message = error.to_string();
    match error {
        patch::Error::BadRequest(_) => Status::bad_request(&message),
        patch::Error::TooLarge(_) => Status::new(413, "RequestEntityTooLarge", &message),
        patch::Error::Unprocessable
        | patch::Error::TestFailed
        | patch::Error::CopyTooLarge { .. } => Status::new(422, "Invalid", &message),
        patch::Error::Failed(_) => Status::new(500, "", &message),
        patch::Error::Conflict(conflicts) => {
            let mut status = Status::new(409, "Conflict", &message);
            for conflict in conflicts {
                let path = conflict.path.to_string();
                status.add_cause("FieldManagerConflict", &conflict.message(), &path);
            }
            status
        }
    }
}

impl Transform for Patcher<'_> {
    fn apply(&self, current: &Value, versions: &Versions<'_>) -> Result<Value, Status> {
        let mut new = self.patched(Some(current), versions)?;
        self.check_identity(&mut new)?;
        Ok(new)
    }

    fn pinned(&self) -> bool {
        match &self.patch {
            Ok(Patch::Json(patch)) => {
                let whole = ["", "/metadata", "/metadata/resourceVersion"];
                patch.pointers().any(|pointer| whole.contains(&pointer))
            }
            Ok(Patch::Merge(patch) | Patch::Strategic(patch) | Patch::Apply(patch)) => {
                !fields::text(patch, "/metadata/resourceVersion").is_empty()
            }
            Err(_) => false,
        }
    }

    fn manager(&self) -> Option<&str> {
        match &self.patch {
            Ok(Patch::Apply(_)) => None,
            _ => Some(&self.manager),
        }
    }

    fn leaves_managed_fields(&self, _: &Subresource) -> bool {
        let Ok(Patch::Merge(patch) | Patch::Strategic(patch)) = &self.patch else { return false };
        // Directives may replace an object as a whole.
        let is_plain = |part: &Value| {
            let is_other = |name: &String| !name.starts_with('$') && name != "managedFields";
            part.as_object().is_some_and(|part| part.keys().all(is_other))
        };
        is_plain(patch) && patch.get("metadata").is_none_or(is_plain)
    }
}

impl Patcher<'_> {
    /// Applies the patch; the result is canonical and has defaults.
    fn patched(&self, current: Option<&Value>, versions: &Versions<'_>) -> Result<Value, Status> {
        let null = Value::Null;
        let live = current.unwrap_or(&null);
        let ty = self.kind.ty();
        let mut new = match self.patch.as_ref().map_err(Clone::clone)? {
            Patch::Json(patch) => {
                let apply = || patch.apply(live).map_err(refused);
                let new = if patch.has_copies() { stdx::task::in_place(apply) } else { apply() }?;
                if !new.is_object() {
                    return Err(refused(patch::Error::Unprocessable));
                }
                let quote = |new: &Value| {
                    let touched = text::through_pointers(patch.pointers());
                    text::document(self.kind.is_built_in().then_some(ty), new, &touched)
                };
                self.decode(new, &quote)?
            }
            Patch::Merge(patch) => {
                let new = patch::merge::apply(live, patch);
                let quote = |new: &Value| {
                    let touched = text::through_objects(live, patch);
                    text::document(self.kind.is_built_in().then_some(ty), new, &touched)
                };
                self.decode(new, &quote)?
            }
            Patch::Strategic(patch) => {
                let mut new = strategic::apply_for_update(ty, live, patch).map_err(refused)?;

                let quote = |_: &Value| strategic::printed(ty, live, patch);
                let keeps = |key| fields::find(&new, key) == fields::find(live, key);
                if keeps("/apiVersion") && keeps("/kind") && self.complete(&mut new) {
                    self.settle(&mut new)?;
                    return Ok(new);
                }
                patch::convertible(ty, &new).map_err(|why| unfit(&quote(&new), &why))?;
                // A strategic merge patch can't change apiVersion and kind.
                for key in ["/apiVersion", "/kind"] {
                    fields::copy(&mut new, live, key);
                }
                self.decode(new, &quote)?
            }
            Patch::Apply(config) => self.applied(current, versions, config)?,
        };
        self.settle(&mut new)?;
        Ok(new)
    }

    fn settle(&self, new: &mut Value) -> Result<(), Status> {
        let entries = fields::remove(new, "/metadata/managedFields");
        settle(new, self.kind)?;
        if let Some(entries) = entries {
            fields::set(new, "/metadata/managedFields", entries);
        }
        Ok(())
    }

    fn decode_value(
        &self,
        new: Value,
        strictness: Strictness,
    ) -> Result<codec::Decoded, codec::Error> {
        match &self.kind.custom {
            Some(custom) => custom.version().decode_value(new, Vec::new(), strictness),
            None if matches!(fields::text(&new, "/apiVersion"), "" | "/") => Ok(unversioned(&new)),
            None => codec::decode_value(self.kind.ty(), new, Vec::new(), strictness),
        }
    }

    /// Decodes a patched document of the request's kind without a copy, if there is nothing to report about it.
    fn complete(&self, new: &mut Value) -> bool {
        let is_complete = self.kind.is_built_in()
            && !matches!(fields::text(new, "/apiVersion"), "" | "/")
            && self.problems.is_empty()
            && codec::complete_in_place(self.kind.ty(), new);
        if is_complete {
            self.call.empty_lists.lock().clear();
        }
        is_complete
    }

    /// Decodes a patched document; errors quote it.
    fn decode(&self, mut new: Value, quote: &dyn Fn(&Value) -> String) -> Result<Value, Status> {
        if !self.kind.is_built_in() && fields::text(&new, "/kind").is_empty() {
            let document = quote(&new);
            return Err(unfit(&document, &format!("Object 'Kind' is missing in '{document}'")));
        }
        if let Some(why) = self.wrong_kind(&new) {
            return Err(unfit(&quote(&new), &why));
        }
        if self.complete(&mut new) {
            return Ok(new);
        }
        let entries = fields::get(&new, "/metadata/managedFields").as_array();
        let emptied = entries.is_some_and(Vec::is_empty);
        let strictness = match self.options.strictness {
            Strictness::Ignore => Strictness::Ignore,
            _ => Strictness::Warn,
        };
        let decoded = self.decode_value(new.clone(), strictness);
        let decoded = decoded.map_err(|error| unfit(&quote(&new), &error.to_string()))?;
        let unknown = match &self.patch {
            Ok(Patch::Strategic(_)) => patch::unknown_fields(self.kind.ty(), &new),
            _ => decoded.warnings,
        };
        let problems: Vec<String> = self.problems.iter().cloned().chain(unknown).collect();
        *self.call.empty_lists.lock() = decoded.empty_lists;
        if self.options.strictness == Strictness::Strict && !problems.is_empty() {
            let error = codec::Error::Strict(problems);
            return Err(unfit(&quote(&new), &error.to_string()));
        }
        if self.options.strictness == Strictness::Warn {
            problems.into_iter().for_each(|problem| self.call.warn(problem));
        }
        let mut value = decoded.value;
        if emptied {
            // Decoding has removed an empty list, which resets the managed fields like a list with
            // one empty entry.
            fields::set(&mut value, "/metadata/managedFields", serde_json::json!([{}]));
        }
        Ok(value)
    }

    /// Error for a document whose apiVersion or kind was changed.
    fn wrong_kind(&self, new: &Value) -> Option<String> {
        if !self.kind.is_built_in() {
            return None;
        }
        let meta = match new {
            Value::Object(_) => codec::type_meta(new),
            other => codec::peek(other.to_string().as_bytes(), ContentType::Json),
        };
        let (api_version, kind) = match meta {
            Ok(meta) => (meta.api_version, meta.kind),
            Err(error) => return Some(error.to_string()),
        };
        // An empty group is not part of the version's name.
        let (api_version, kind) =
            (api_version.strip_prefix('/').unwrap_or(&api_version), kind.as_str());
        let gvk = self.kind.gvk();
        // A missing kind is that of the request.
        let kind = if kind.is_empty() { gvk.kind } else { kind };
        if kind == gvk.kind && (api_version.is_empty() || api_version == gvk.api_version()) {
            return None;
        }
        if api_version.is_empty() {
            return Some(format!(
                "no kind {kind:?} is registered for the internal version of group {:?} in scheme \
                 \"pkg/runtime/scheme.go:111\"",
                gvk.group
            ));
        }
        let (group, version) = split_api_version(api_version);
        let Some(ty) = registry().kind(group, version, kind) else {
            return Some(format!(
                "no kind {kind:?} is registered for version {api_version:?} in scheme \
                 \"pkg/runtime/scheme.go:111\""
            ));
        };
        let decoded = codec::decode_value(ty, new.clone(), Vec::new(), Strictness::Ignore);
        let fits = || codec::unknown_conversion(version, kind, gvk);
        Some(decoded.map_or_else(|error| error.to_string(), |_| fits()))
    }

    fn applied(
        &self,
        current: Option<&Value>,
        versions: &Versions<'_>,
        config: &Value,
    ) -> Result<Value, Status> {
        let call = self.call;
        let subresource = &call.info.subresource;
        let now = api::meta::now_rfc3339();
        let apply = Apply {
            manager: &self.manager,
            subresource: subresource.as_str(),
            time: &now,
            ty: self.kind.ty(),
            api_version: &self.kind.resource.api_version(),
            reset_fields: self.kind.reset_fields(subresource),
            force: self.options.force.unwrap_or(false),
            convert: versions,
        };
        let new = apply.apply(current, config).map_err(refused)?;
        let unconvertible = |why: &str| {
            let (who, gvk) = (patch::printed_object(config), self.kind.gvk());
            let kind = patch::printed_kind(&gvk.api_version(), gvk.kind);
            let text = format!(
                "failed to convert new object ({who}) to proper version: unable to convert \
                 unstructured object to {kind}: {why}"
            );
            Status::new(500, "", &text)
        };
        let decoded = if let Some(custom) = &self.kind.custom {
            custom.version().decode_applied(new)
        } else {
            patch::convertible(self.kind.ty(), &new).map_err(|why| unconvertible(&why))?;
            self.decode_value(new, Strictness::Ignore)
        };
        let decoded = decoded.map_err(|error| unconvertible(&error.to_string()))?;
        match self.options.strictness {
            Strictness::Strict if !self.problems.is_empty() => {
                let text = self.problems.join("\n  ");
                let text = format!("error strict decoding YAML: yaml: unmarshal errors:\n  {text}");
                return Err(Status::bad_request(&text));
            }
            Strictness::Ignore => {}
            _ => {
                for problem in self.problems.iter().flat_map(|problem| problem.lines()) {
                    let problem = problem.trim();
                    if problem != "yaml: unmarshal errors:" {
                        call.warn(problem);
                    }
                }
            }
        }
        Ok(call.keep_findings(decoded))
    }

    /// Checks that the patch has not changed name and namespace.
    fn check_identity(&self, new: &mut Value) -> Result<(), Status> {
        input::check_namespace(self.call, new)?;
        let wanted = &self.call.info.name;
        if fields::text(new, "/metadata/name").is_empty() {
            return Err(Status::bad_request(&format!(
                "the name of the object ({wanted} based on URL) was undeterminable: name must be \
                 provided"
            )));
        }
        input::check_name(self.call, new)
    }

    /// Creates the object that server-side apply did not find.
    async fn create(&self) -> Result<Answer, Status> {
        let call = self.call;
        if let Ok(Patch::Apply(config)) = &self.patch
            && let uid = fields::text(config, "/metadata/uid")
            && !uid.is_empty()
        {
            let resource = &call.kind.resource;
            let text = format!(
                "uid mismatch: the provided object specified uid {uid}, and no existing object was \
                 found"
            );
            return Err(Status::conflict(resource.group, resource.plural, &call.info.name, &text));
        }
        let mut new = self.patched(None, &Versions::new(&call.kind))?;
        self.check_identity(&mut new)?;
        call.server.access.check(&call.user, &creation(call)).await?;
        create::run(call, create::Source::Applied(new), self.options).await
    }
}

/// Decodes a document of a built-in kind without apiVersion as upstream does: by internal types, which have none of its
/// fields.
fn unversioned(document: &Value) -> codec::Decoded {
    let names = document.as_object().into_iter().flat_map(Map::keys);
    let unknown = names.filter(|name| !matches!(name.as_str(), "apiVersion" | "kind"));
    let warnings = unknown.map(|name| format!("unknown field {name:?}")).collect();
    codec::Decoded::new(Value::Object(Map::new()), warnings)
}

/// Permission that creation by server-side apply needs.
fn creation(call: &Call) -> crate::attributes::Attributes<'_> {
    let mut wanted = crate::attributes::Attributes::of(&call.info);
    wanted.verb = "create";
    wanted
}

/// 422 that quotes an undecodable document.
fn unfit(document: &str, why: &str) -> Status {
    Status::invalid("", "", "", vec![FieldError::invalid("patch", document, why)])
}
