//! Encodes JSON text as a message in one pass. Lists and watches of stored objects need no tree of values.

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::de::StrRead;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;
use std::ops::Range;

use super::super::wire::put_bytes;
use super::encode::{encode_message, is_wrapper, member_value, nested, single, text_leaf};
use crate::facts::{Field, Member, Node, Scalar, Struct, Ty};

/// Encodes an object, which must be canonical JSON, as a message without envelope.
pub fn message_from_json(ty: Ty<'_>, json: &[u8]) -> Result<Vec<u8>, serde_json::Error> {
    let mut encoder = Encoder::default();
    Single { encoder: &mut encoder, number: None, ty }.deserialize(&mut parser(json)?)?;
    Ok(encoder.out)
}

/// Checks UTF-8 once, instead of for every string.
fn parser(json: &[u8]) -> Result<serde_json::Deserializer<StrRead<'_>>, serde_json::Error> {
    str::from_utf8(json).map(serde_json::Deserializer::from_str).map_err(Error::custom)
}

/// Encodes a list of objects, each from JSON text.
pub struct ListMessage<'t> {
    encoder: Encoder,
    /// Field number and type of the items.
    items: Option<(u32, Ty<'t>)>,
}

impl<'t> ListMessage<'t> {
    /// A list without items, of a type such as PodList.
    pub fn new(ty: Ty<'t>, metadata: &Value) -> Self {
        let out = encode_message(ty, &serde_json::json!({"metadata": metadata}));
        let items = ty.child("items").and_then(|(field, ty)| Some((field.number, ty.elem()?)));
        Self { encoder: Encoder { out, ..Encoder::default() }, items }
    }

    /// Adds an object, which must be canonical JSON.
    pub fn push(&mut self, json: &[u8]) -> Result<(), serde_json::Error> {
        let Some((number, ty)) = self.items else { return Ok(()) };
        let item = Single { encoder: &mut self.encoder, number: Some(number), ty };
        item.deserialize(&mut parser(json)?).map(drop)
    }

    /// Removes and returns the part of the message that is encoded so far.
    pub fn take(&mut self) -> Vec<u8> {
        let part = self.encoder.out.to_vec();
        self.encoder.out.clear();
        part
    }

    /// The message without envelope.
    pub fn finish(self) -> Vec<u8> {
        self.encoder.out
    }
}

/// A member of a message in [`Encoder::out`].
struct Encoded {
    /// Its number and 0; or that of an inlined struct, and its number there.
    numbers: [u32; 2],
    place: Range<usize>,
}

#[derive(Default)]
struct Encoder {
    out: Vec<u8>,
    /// Encoded members of all open messages.
    members: Vec<Encoded>,
    /// Buffer in which members are put in order.
    ordered: Vec<u8>,
}

impl Encoder {
    /// Ends a message that began at `start` of `out` and `first` of `members`: orders its members and adds those that
    /// are missing and aren't pointers. Without a number, the message has no key and length.
    fn finish(&mut self, number: Option<u32>, ty: Ty<'_>, s: &Struct, start: usize, first: usize) {
        let mut ordered = std::mem::take(&mut self.ordered);
        ordered.clear();
        let members = &mut self.members[first..];
        members.sort_unstable_by_key(|member| member.numbers);
        put_members(&mut ordered, (ty, s), members, 0, &self.out);
        self.members.truncate(first);
        self.out.truncate(start);
        match number {
            Some(number) => put_bytes(&mut self.out, number, &ordered),
            None => self.out.extend_from_slice(&ordered),
        }
        self.ordered = ordered;
    }
}

/// Appends all members of a struct: those in `source`, sorted by their number at `level`, and the missing ones.
fn put_members(
    out: &mut Vec<u8>,
    (ty, s): (Ty<'_>, &Struct),
    mut encoded: &[Encoded],
    level: usize,
    source: &[u8],
) {
    for (number, member) in &s.members {
        let count = encoded.iter().take_while(|one| one.numbers[level] == *number).count();
        let (own, rest) = encoded.split_at(count);
        encoded = rest;
        match (member, own.last()) {
            (Member::Field(_), Some(own)) => out.extend_from_slice(&source[own.place.clone()]),
            (Member::Field(at), None) if s.fields[*at].pointer => {}
            (Member::Field(at), None) => member_value(out, *number, ty.at(s.fields[*at].ty), None),
            (Member::Embed(at), _) => nested(out, *number, |part| {
                let ty = ty.at(s.embeds[*at].ty);
                ty.as_struct().into_iter().for_each(|s| put_members(part, (ty, s), own, 1, source));
            }),
        }
    }
}

/// Finds a field in a struct or those that it inlines; returns it with its [numbers](Encoded::numbers).
fn find_field<'t>(ty: Ty<'t>, s: &'t Struct, name: &str) -> Option<(&'t Field, [u32; 2])> {
    let numbered = |s: &'t Struct| s.field(name).filter(|field| field.number != 0);
    numbered(s).map(|field| (field, [field.number, 0])).or_else(|| {
        s.embeds.iter().find_map(|embed| {
            let field = numbered(ty.at(embed.ty).as_struct()?)?;
            Some((field, [embed.number, field.number]))
        })
    })
}

/// Whether a struct inlines one that inlines another.
fn has_nested_embeds(ty: Ty<'_>, s: &Struct) -> bool {
    s.embeds.iter().filter_map(|embed| ty.at(embed.ty).as_struct()).any(|s| !s.embeds.is_empty())
}

/// Text that is borrowed where it has no escape sequences.
#[derive(serde::Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// The value of a field. Returns false for null, which is a missing value.
struct MemberValue<'e, 't> {
    encoder: &'e mut Encoder,
    number: u32,
    ty: Ty<'t>,
}

impl<'de> DeserializeSeed<'de> for MemberValue<'_, '_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        match self.ty.node() {
            Node::List(_) if !is_wrapper(self.ty) => deserializer.deserialize_any(self),
            Node::Map(_) => deserializer.deserialize_any(self),
            _ => {
                let Self { encoder, number, ty } = self;
                Single { encoder, number: Some(number), ty }.deserialize(deserializer)
            }
        }
    }
}

impl<'de> Visitor<'de> for MemberValue<'_, '_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list or an object")
    }

    fn visit_unit<E>(self) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<bool, A::Error> {
        let Self { encoder, number, ty } = self;
        let elem = ty.elem().ok_or_else(|| A::Error::custom("no list is allowed here"))?;
        while let Some(there) =
            items.next_element_seed(Single { encoder, number: Some(number), ty: elem })?
        {
            if !there {
                single(&mut encoder.out, number, elem, &Value::Null);
            }
        }
        Ok(true)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<bool, A::Error> {
        let Self { encoder, number, ty } = self;
        let elem = ty.elem().ok_or_else(|| A::Error::custom("no object is allowed here"))?;
        while let Some(Text(key)) = entries.next_key()? {
            let start = encoder.out.len();
            put_bytes(&mut encoder.out, 1, key.as_bytes());
            let there = entries.next_value_seed(Single { encoder, number: Some(2), ty: elem })?;
            if !there {
                single(&mut encoder.out, 2, elem, &Value::Null);
            }
            let entry = encoder.out.split_off(start);
            put_bytes(&mut encoder.out, number, &entry);
        }
        Ok(true)
    }
}

/// One value with a field number, as an item of a list has it. Returns false for null.
struct Single<'e, 't> {
    encoder: &'e mut Encoder,
    /// `None` for the outermost message.
    number: Option<u32>,
    ty: Ty<'t>,
}

impl<'de> DeserializeSeed<'de> for Single<'_, '_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        let number = self.number.unwrap_or_default();
        match self.ty.node() {
            Node::Struct(s) if !has_nested_embeds(self.ty, s) => deserializer.deserialize_any(self),
            Node::Scalar(Scalar::String | Scalar::Quantity | Scalar::Time | Scalar::MicroTime) => {
                deserializer.deserialize_any(self)
            }
            Node::Scalar(Scalar::RawExtension | Scalar::FieldsV1 | Scalar::Json) => {
                let raw = <&RawValue as serde::Deserialize>::deserialize(deserializer)?.get();
                if raw == "null" {
                    return Ok(false);
                }
                nested(&mut self.encoder.out, number, |part| put_bytes(part, 1, raw.as_bytes()));
                Ok(true)
            }
            _ => {
                let value = <Value as serde::Deserialize>::deserialize(deserializer)?;
                if value.is_null() {
                    return Ok(false);
                }
                match self.number {
                    Some(number) => single(&mut self.encoder.out, number, self.ty, &value),
                    None => self.encoder.out = encode_message(self.ty, &value),
                }
                Ok(true)
            }
        }
    }
}

impl<'de> Visitor<'de> for Single<'_, '_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a text")
    }

    fn visit_unit<E>(self) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<bool, E> {
        let scalar = self.ty.as_scalar().ok_or_else(|| E::custom("no text is allowed here"))?;
        text_leaf(&mut self.encoder.out, self.number.unwrap_or_default(), scalar, text);
        Ok(true)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<bool, A::Error> {
        let Self { encoder, number, ty } = self;
        let s = ty.as_struct().ok_or_else(|| A::Error::custom("no object is allowed here"))?;
        let (start, first) = (encoder.out.len(), encoder.members.len());
        while let Some(Text(name)) = entries.next_key()? {
            let Some((field, numbers)) = find_field(ty, s, &name) else {
                entries.next_value::<IgnoredAny>()?;
                continue;
            };
            let from = encoder.out.len();
            let member = MemberValue { encoder, number: field.number, ty: ty.at(field.ty) };
            if entries.next_value_seed(member)? {
                encoder.members.push(Encoded { numbers, place: from..encoder.out.len() });
            }
        }
        encoder.finish(number, ty, s, start, first);
        Ok(true)
    }
}
