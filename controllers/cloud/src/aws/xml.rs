//! Responses of AWS as trees. A path such as `placement/availabilityZone` selects an element.

use quick_xml::{Reader, escape::unescape, events::Event};

use super::error::{Error, Result};

const MAX_DEPTH: usize = 32;

#[derive(Clone, Default)]
pub(super) struct Element {
    pub(super) name: String,
    pub(super) text: String,
    pub(super) children: Vec<Element>,
}

impl Element {
    /// Parses a document; `None` if it is malformed or incomplete.
    pub(super) fn parse(document: &str) -> Option<Self> {
        let mut reader = Reader::from_str(document);
        reader.config_mut().expand_empty_elements = true;
        let mut open = vec![Self::default()];
        while open.len() <= MAX_DEPTH {
            match reader.read_event().ok()? {
                Event::Start(tag) => {
                    open.push(Self { name: tag.local_name().to_string(), ..Self::default() })
                }
                Event::End(_) => {
                    let closed = open.pop()?;
                    open.last_mut()?.children.push(closed);
                }
                Event::Text(text) => open.last_mut()?.text.push_str(&text),
                Event::CData(text) => open.last_mut()?.text.push_str(&text),
                Event::GeneralRef(name) => {
                    open.last_mut()?.text.push_str(&unescape(&format!("&{};", &*name)).ok()?)
                }
                Event::Eof => return open.first_mut()?.children.pop(),
                _ => {}
            }
        }
        None
    }

    pub(super) fn find(&self, path: &str) -> Option<&Self> {
        path.split('/')
            .try_fold(self, |parent, name| parent.children.iter().find(|one| one.name == name))
    }

    /// Removes a child.
    pub(super) fn take(&mut self, name: &str) -> Option<Self> {
        let at = self.children.iter().position(|one| one.name == name)?;
        Some(self.children.remove(at))
    }

    /// Text of an element; `None` if it is absent or empty.
    pub(super) fn get(&self, path: &str) -> Option<&str> {
        Some(self.find(path)?.text.trim()).filter(|text| !text.is_empty())
    }

    pub(super) fn is(&self, path: &str, text: &str) -> bool {
        self.get(path) == Some(text)
    }

    pub(super) fn require(&self, path: &str) -> Result<&str> {
        self.get(path).ok_or_else(|| missing(path))
    }

    /// Items of a list, which may be absent.
    pub(super) fn items(&self, path: &str) -> std::slice::Iter<'_, Self> {
        self.find(path).map(|list| list.children.iter()).unwrap_or_default()
    }

    /// Keys and values of a list of tags or attributes, in the spelling of EC2 or ELB.
    pub(super) fn pairs(&self, path: &str) -> Pairs {
        let text =
            |item: &Self, ec2, elb| item.get(ec2).or(item.get(elb)).unwrap_or_default().to_owned();
        self.items(path)
            .map(|item| (text(item, "key", "Key"), text(item, "value", "Value")))
            .collect()
    }
}

/// Tags or attributes.
pub(super) type Pairs = std::collections::BTreeMap<String, String>;

pub(super) fn missing(path: &str) -> Error {
    Error::Failed(format!("the response of AWS lacks {path}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_documents_are_read() {
        let text = "<?xml version=\"1.0\"?>\n<a xmlns=\"x\"><b><c>1 &amp; &#50;</c><c/></b></a>";
        let root = Element::parse(text).unwrap();
        assert_eq!((root.get("b/c"), root.items("b").count()), (Some("1 & 2"), 2));
        assert!((0..text.len()).all(|end| Element::parse(&text[..end]).is_none()));
        assert!(Element::parse(&("<a>".repeat(99) + &"</a>".repeat(99))).is_none());
    }
}
