//! The `Date` header of responses. Those of gRPC have none, as from gRPC's own servers: its clients would decode
//! it into the metadata of each call.

use http::header::{CONTENT_TYPE, DATE};
use http::{HeaderMap, HeaderValue};
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimePrinter;
use std::cell::RefCell;

thread_local! {
    /// The last header and its second.
    static LAST: RefCell<Option<(i64, HeaderValue)>> = const { RefCell::new(None) };
}

/// Adds the current time to the headers of a response, unless they have one or are those of gRPC.
pub(super) fn add(headers: &mut HeaderMap) {
    let kind = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    if !kind.is_some_and(|kind| kind.starts_with(b"application/grpc"))
        && let Some(date) = header(Timestamp::now())
    {
        headers.entry(DATE).or_insert(date);
    }
}

fn header(now: Timestamp) -> Option<HeaderValue> {
    LAST.with_borrow_mut(|last| {
        if last.as_ref().is_none_or(|(second, _)| *second != now.as_second()) {
            let text = DateTimePrinter::new().timestamp_to_rfc9110_string(&now).ok()?;
            *last = Some((now.as_second(), HeaderValue::try_from(text).ok()?));
        }
        last.as_ref().map(|(_, header)| header.clone())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_follows_the_clock() {
        let at = |second| header(Timestamp::from_second(second).expect("a time")).expect("a date");
        assert_eq!(at(784_111_777), "Sun, 06 Nov 1994 08:49:37 GMT");
        assert_eq!(at(784_111_778), "Sun, 06 Nov 1994 08:49:38 GMT");
    }

    #[test]
    fn only_responses_of_grpc_have_no_date() {
        for (kind, has_date) in [("application/json", true), ("application/grpc+proto", false)] {
            let mut headers =
                HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(kind))]);
            add(&mut headers);
            assert_eq!(headers.contains_key(DATE), has_date, "{kind}");
        }
    }
}
