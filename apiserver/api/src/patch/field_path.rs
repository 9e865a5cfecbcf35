//! Field paths and sets of them, in which server-side apply records ownership, and their `FieldsV1` encoding.
//!
//! An element of a path is a field of an object, an item of an associative list by its keys, an item of a set by its
//! value, or an index. A set is a tree. A node of the tree is a member (the path that ends there belongs to the set),
//! has children, or both: `{"f:data": {".": {}, "f:k": {}}}` contains `.data` and `.data.k`.

use std::cmp::Ordering;
use std::{fmt, mem};

use serde::{Serialize, Serializer, ser::SerializeMap};
use serde_json::{Map, Value};

use crate::go_text::quoted;

/// An element of a path. Conflicts are listed in the order of these variants.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Element {
    /// A field of an object.
    Field(String),
    /// An item of an associative list. Keys are sorted.
    Key(Vec<(String, Literal)>),
    /// An item of a set.
    Value(Literal),
    /// An item by its index.
    Index(i64),
}

/// A value in a path. 1 and 1.0 are equal.
#[derive(Clone, Debug)]
pub struct Literal(pub Value);

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Path(pub Vec<Element>);

/// A set of paths. Its nodes are sorted by element, and none is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Set(Vec<(Element, Node)>);

/// A node of a set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Node {
    /// Whether the path that ends here belongs to the set.
    pub(crate) is_member: bool,
    /// Longer paths.
    pub(crate) children: Set,
}

impl Node {
    pub(crate) fn is_empty(&self) -> bool {
        !self.is_member && self.children.is_empty()
    }

    /// Adds the paths of another node.
    pub(crate) fn extend(&mut self, other: &Node) {
        self.is_member |= other.is_member;
        self.children = mem::take(&mut self.children).union(&other.children);
    }
}

/// Collects nodes in any order. Those of the same element are united.
impl FromIterator<(Element, Node)> for Set {
    fn from_iter<I: IntoIterator<Item = (Element, Node)>>(nodes: I) -> Self {
        let mut nodes: Vec<_> = nodes.into_iter().collect();
        nodes.retain(|(_, node)| !node.is_empty());
        if !nodes.is_sorted_by(|(one, _), (next, _)| one < next) {
            nodes.sort_by(|(one, _), (other, _)| one.cmp(other));
            nodes.dedup_by(|(element, node), (kept_element, kept)| {
                let is_repeated = element == kept_element;
                if is_repeated {
                    kept.extend(node);
                }
                is_repeated
            });
        }
        Self(nodes)
    }
}

impl Set {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn search(&self, element: &Element) -> Result<usize, usize> {
        self.0.binary_search_by(|(own, _)| own.cmp(element))
    }

    fn get(&self, element: &Element) -> Option<&Node> {
        self.search(element).ok().map(|at| &self.0[at].1)
    }

    /// Adds a path. The empty path is ignored. Collect large sets instead: this moves the following nodes.
    pub(crate) fn insert(&mut self, path: &[Element]) {
        let Some((first, rest)) = path.split_first() else { return };
        let at = self.search(first).unwrap_or_else(|at| {
            self.0.insert(at, (first.clone(), Node::default()));
            at
        });
        let node = &mut self.0[at].1;
        if rest.is_empty() {
            node.is_member = true;
        } else {
            node.children.insert(rest);
        }
    }

    /// Adds a path of fields.
    pub(crate) fn insert_fields(&mut self, names: &[&str]) {
        let path: Vec<Element> =
            names.iter().map(|name| Element::Field((*name).to_owned())).collect();
        self.insert(&path);
    }

    /// Whether the path of this one element belongs to the set.
    pub(crate) fn has(&self, element: &Element) -> bool {
        self.get(element).is_some_and(|node| node.is_member)
    }

    /// The paths after an element; `None` if there are none.
    pub(crate) fn child(&self, element: &Element) -> Option<&Set> {
        self.get(element).map(|node| &node.children).filter(|set| !set.is_empty())
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = (&Element, &Node)> {
        self.0.iter().map(|(element, node)| (element, node))
    }

    /// Paths that are in either set.
    #[must_use]
    pub(crate) fn union(mut self, other: &Set) -> Set {
        let mut added = Vec::new();
        for (element, node) in &other.0 {
            match self.search(element) {
                Ok(at) => self.0[at].1.extend(node),
                Err(_) => added.push((element.clone(), node.clone())),
            }
        }
        if added.is_empty() { self } else { self.0.into_iter().chain(added).collect() }
    }

    /// Paths that are in both sets.
    #[must_use]
    pub(crate) fn intersection(&self, other: &Set) -> Set {
        let both = self.0.iter().filter_map(|(element, node)| {
            let other = other.get(element)?;
            let is_member = node.is_member && other.is_member;
            let children = node.children.intersection(&other.children);
            Some((element.clone(), Node { is_member, children }))
        });
        both.collect()
    }

    /// Paths that are not in the other set.
    #[must_use]
    pub(crate) fn difference(mut self, other: &Set) -> Set {
        self.0.retain_mut(|(element, node)| {
            if let Some(other) = other.get(element) {
                node.is_member &= !other.is_member;
                node.children = mem::take(&mut node.children).difference(&other.children);
            }
            !node.is_empty()
        });
        self
    }

    /// Paths that are neither in the other set nor below one of its paths.
    #[must_use]
    pub(crate) fn without_branches(mut self, other: &Set) -> Set {
        self.0.retain_mut(|(element, node)| match other.get(element) {
            None => true,
            Some(other) if other.is_member => false,
            Some(other) => {
                node.children = mem::take(&mut node.children).without_branches(&other.children);
                !node.is_empty()
            }
        });
        self
    }

    /// All paths. Those of a node come before longer ones.
    pub(crate) fn paths(&self) -> Vec<Path> {
        let mut out = Vec::new();
        self.collect(&mut Path::default(), &mut out);
        out
    }

    fn collect(&self, prefix: &mut Path, out: &mut Vec<Path>) {
        for (element, _) in self.0.iter().filter(|(_, node)| node.is_member) {
            let mut path = prefix.clone();
            path.0.push(element.clone());
            out.push(path);
        }
        for (element, node) in &self.0 {
            prefix.0.push(element.clone());
            node.children.collect(prefix, out);
            prefix.0.pop();
        }
    }

    /// Decodes a set from `FieldsV1`; `None` if it is malformed.
    pub(crate) fn from_value(value: &Value) -> Option<Set> {
        let fields = value.as_object()?;
        let mut nodes = Vec::with_capacity(fields.len());
        for (key, value) in fields.iter().filter(|(key, _)| *key != ".") {
            let children = Set::from_value(value)?;
            let is_member = children.is_empty() || value.get(".").is_some();
            nodes.push((Element::decode(key)?, Node { is_member, children }));
        }
        Some(nodes.into_iter().collect())
    }
}

/// Encodes a set as `FieldsV1`, with its keys in the order of a [`Value`].
impl Serialize for Set {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.serialize_as(false, serializer)
    }
}

impl Serialize for Node {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.children.serialize_as(self.is_member && !self.children.is_empty(), serializer)
    }
}

impl Set {
    fn serialize_as<S: Serializer>(
        &self,
        is_member: bool,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let mut nodes: Vec<_> =
            self.nodes().map(|(element, node)| (element.encode(), node)).collect();
        nodes.sort_by(|(one, _), (other, _)| one.cmp(other));
        let mut map = serializer.serialize_map(Some(nodes.len() + usize::from(is_member)))?;
        if is_member {
            map.serialize_entry(".", &Map::new())?;
        }
        nodes.iter().try_for_each(|(key, node)| map.serialize_entry(key, node))?;
        map.end()
    }
}

impl Element {
    /// The key of the element in `FieldsV1`.
    pub(super) fn encode(&self) -> String {
        match self {
            Self::Field(name) => ["f:", name].concat(),
            Self::Key(keys) => {
                let mut text = b"k:".to_vec();
                let fields = keys.iter().map(|(key, value)| (key, &value.0));
                let written = serde_json::Serializer::new(&mut text).collect_map(fields);
                written.ok().and_then(|()| String::from_utf8(text).ok()).unwrap_or_default()
            }
            Self::Value(value) => format!("v:{}", value.0),
            Self::Index(at) => format!("i:{at}"),
        }
    }

    fn decode(text: &str) -> Option<Element> {
        let (kind, rest) = text.split_once(':')?;
        match kind {
            "f" => Some(Self::Field(rest.to_owned())),
            "i" => rest.parse().ok().map(Self::Index),
            "v" => serde_json::from_str(rest).ok().map(|v| Self::Value(Literal(v))),
            "k" => {
                let map: Map<String, Value> = serde_json::from_str(rest).ok()?;
                let mut keys: Vec<(String, Literal)> =
                    map.into_iter().map(|(key, value)| (key, Literal(value))).collect();
                keys.sort();
                Some(Self::Key(keys))
            }
            _ => None,
        }
    }
}

impl fmt::Display for Element {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field(name) => write!(f, ".{name}"),
            Self::Key(keys) => {
                let keys: Vec<String> =
                    keys.iter().map(|(key, value)| format!("{key}={value}")).collect();
                write!(f, "[{}]", keys.join(","))
            }
            Self::Value(value) => write!(f, "[={value}]"),
            Self::Index(at) => write!(f, "[{at}]"),
        }
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|element| write!(f, "{element}"))
    }
}

impl fmt::Display for Literal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Value::String(text) => f.write_str(&quoted(text)),
            Value::Object(fields) => fields
                .iter()
                .try_for_each(|(key, value)| write!(f, "{key}={}", Literal(value.clone()))),
            Value::Array(items) => {
                let items: Vec<String> =
                    items.iter().map(|item| Literal(item.clone()).to_string()).collect();
                write!(f, "[{}]", items.join(","))
            }
            other => write!(f, "{other}"),
        }
    }
}

impl Literal {
    fn rank(&self) -> u8 {
        match &self.0 {
            Value::Number(_) => 0,
            Value::String(_) => 1,
            Value::Bool(_) => 2,
            Value::Array(_) => 3,
            Value::Object(_) => 4,
            Value::Null => 5,
        }
    }
}

impl Ord for Literal {
    fn cmp(&self, other: &Self) -> Ordering {
        match (&self.0, &other.0) {
            (Value::Number(a), Value::Number(b)) => match (a.as_i64(), b.as_i64()) {
                (Some(a), Some(b)) => a.cmp(&b),
                _ => a.as_f64().unwrap_or(0.0).total_cmp(&b.as_f64().unwrap_or(0.0)),
            },
            (Value::String(a), Value::String(b)) => a.cmp(b),
            (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
            (Value::Null, Value::Null) => Ordering::Equal,
            (a, b) => {
                self.rank().cmp(&other.rank()).then_with(|| a.to_string().cmp(&b.to_string()))
            }
        }
    }
}

impl PartialOrd for Literal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Literal {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Literal {}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn sets_are_unchanged_after_a_round_trip_through_fields_v1() {
        let container = json!({"k:{\"name\":\"c\"}": {".": {}, "f:image": {}}});
        let value = json!({"f:spec": {"f:containers": container,
            "f:tags": {"v:1": {}, "v:\"a\"": {}}}, "f:data": {".": {}, "f:k": {}}});
        let set = Set::from_value(&value).expect("a set");
        assert_eq!(json!(set), value);
        let paths: Vec<String> = set.paths().iter().map(Path::to_string).collect();
        assert_eq!(
            paths,
            [
                ".data",
                ".data.k",
                ".spec.containers[name=\"c\"]",
                ".spec.containers[name=\"c\"].image",
                ".spec.tags[=1]",
                ".spec.tags[=\"a\"]",
            ]
        );
        assert!(Set::from_value(&json!({"x": {}})).is_none());
    }

    #[test]
    fn sets_subtract_single_paths_or_branches() {
        let all = Set::from_value(&json!({"f:a": {".": {}, "f:b": {}}, "f:c": {}})).expect("a set");
        let a = Set::from_value(&json!({"f:a": {}})).expect("a set");
        assert_eq!(json!(all.clone().difference(&a)), json!({"f:a": {"f:b": {}}, "f:c": {}}));
        assert_eq!(json!(all.clone().without_branches(&a)), json!({"f:c": {}}));
        assert_eq!(json!(all.intersection(&a)), json!({"f:a": {}}));
    }
}
