//! Reads an HTTP request, and decodes its path, query and body into a protobuf message as its [`Route`] declares.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, BodyDataStream, Bytes, HttpBody as _};
use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequestParts as _, Path, Query, Request};
use axum::http::{HeaderMap, header};
use coterie_core::limits::REQUEST_BYTES_MAX;
use coterie_core::{ErrorCode, Rejection, validate};
use coterie_env::{Budget, Charge};
use coterie_proto::reflect::{Reflect, Slot, Value};
use futures_util::StreamExt as _;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::route::{BodyFormat, CONFIRM, Route, query_name};
use crate::base::rejections::invalid;
use crate::services::api::call::{RequestMetadata, not_a_number};
use crate::services::api::json;
use crate::services::api::ops::{RequestPermit, admit_body};

/// The characters that are percent-encoded in a query's value: all but the unreserved ones of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// An HTTP request whose body has been read.
pub(super) struct HttpRequest {
    pub(super) route: &'static Route,
    pub(super) headers: HeaderMap,
    /// The permit of a request with a body, taken before the body was read. Other requests take theirs in the operation.
    pub(super) permit: Option<Arc<RequestPermit>>,
    path: BTreeMap<String, String>,
    query: BTreeMap<String, String>,
    /// `None` if the request has no body, which differs from an empty value.
    body: Option<Bytes>,
}

impl HttpRequest {
    /// Reads a request. If it has a body, calls `take_permit` with its timeout first, and charges the body to `requests`.
    pub(super) async fn read(
        route: &'static Route,
        request: Request,
        requests: &Budget,
        take_permit: impl FnOnce(u64) -> Result<Arc<RequestPermit>, Rejection>,
    ) -> Result<(Self, Charge), Rejection> {
        let (mut parts, body) = request.into_parts();
        let path = match Path::from_request_parts(&mut parts, &()).await {
            Ok(Path(path)) => path,
            Err(PathRejection::MissingPathParams(_)) => BTreeMap::new(),
            Err(error) => return Err(invalid("path", error)),
        };
        let pairs: Query<Vec<(String, String)>> =
            Query::try_from_uri(&parts.uri).map_err(|error| invalid("query", error))?;
        // Decoding replaces bytes that are not UTF-8, which would make different keys the same.
        let is_utf8 = || percent_decode_str(parts.uri.query().unwrap_or_default()).decode_utf8().is_ok();
        let mut query = BTreeMap::new();
        for (name, value) in pairs.0 {
            if value.contains(char::REPLACEMENT_CHARACTER) && !is_utf8() {
                return Err(invalid(&name, "is not UTF-8; percent-encode its UTF-8 bytes"));
            }
            if query.insert(name.clone(), value).is_some() {
                return Err(invalid(&name, "is given twice"));
            }
        }
        let (headers, mut charge) = (parts.headers, requests.charge(0));
        if body.is_end_stream() {
            return Ok((Self { route, headers, permit: None, path, query, body: None }, charge));
        }
        let timeout_ms = RequestMetadata::from_headers(&headers)?.timeout_ms;
        let permit = Some(take_permit(timeout_ms)?);
        let body = Some(read_body(&headers, body, timeout_ms, |bytes| admit_body(requests, &mut charge, bytes)).await?);
        Ok((Self { route, headers, permit, path, query, body }, charge))
    }

    /// Returns a path parameter.
    pub(super) fn path(&self, name: &str) -> &str {
        self.path.get(name).map_or("", String::as_str)
    }

    /// Returns a query parameter.
    pub(super) fn query(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    /// Returns the request as a protobuf message. The route's `skipped` fields keep their defaults.
    pub(super) fn decode<T: Reflect + Default>(&self) -> Result<T, Rejection> {
        let mut message = T::default();
        self.decode_query(&mut message)?;
        self.decode_body(&mut message)?;
        self.decode_path(&mut message)?;
        self.check_confirmation()?;
        Ok(message)
    }

    fn check_confirmation(&self) -> Result<(), Rejection> {
        let Some(kind) = self.route.confirmed else { return Ok(()) };
        let name = self.path(kind);
        if self.query(CONFIRM) == Some(name) {
            return Ok(());
        }

        validate::name(kind, name)?;
        let encoded = utf8_percent_encode(name, ESCAPED);
        let problem = format_args!(
            "must repeat the name, because this request deletes the whole {kind} `{name}`; if you mean that, add \
             `{CONFIRM}={encoded}` to the query. If you meant a part of it, your client has resolved `..` in the path"
        );
        Err(invalid(CONFIRM, problem))
    }

    fn decode_query(&self, message: &mut dyn Reflect) -> Result<(), Rejection> {
        let fields = message.descriptor().fields;
        for (name, text) in &self.query {
            let is_named = |field: &str| query_name(field).eq(name.chars());
            match fields.iter().position(|field| is_named(field) && self.route.is_query_field(field)) {
                Some(index) => {
                    parse_parameter(name, text, message.slot(index))?;
                    self.check_nonzero(name, message, index)?;
                }
                None if self.route.extra_names().any(|extra| extra == name) => {}
                None => return Err(self.unknown_parameter(name, fields)),
            }
        }
        Ok(())
    }

    fn unknown_parameter(&self, name: &str, fields: &[&str]) -> Rejection {
        let known = self.query_parameters(fields);
        if known.is_empty() {
            return invalid(name, "is unknown; this request takes no query");
        }
        invalid(name, format_args!("is unknown; this request takes: {}", known.join(", ")))
    }

    /// Returns the names of the route's query parameters, given the fields of its message.
    fn query_parameters(&self, fields: &[&str]) -> Vec<String> {
        let fields = fields.iter().filter(|field| self.route.is_query_field(field));
        let extras = self.route.extra_names().map(str::to_owned);
        fields.map(|field| query_name(field).collect()).chain(extras).collect()
    }

    fn decode_body(&self, message: &mut dyn Reflect) -> Result<(), Rejection> {
        let descriptor = message.descriptor();
        let index_of = |name| descriptor.index_of(name).expect("routes list only fields of their message");
        match (self.route.body, &self.body) {
            (BodyFormat::Ignored, _) | (BodyFormat::Raw { field: _ }, None) => {}
            (BodyFormat::Raw { field }, Some(body)) => {
                let Slot::Bytes(value) = message.slot(index_of(field)) else { unreachable!("a raw body is bytes") };
                *value = body.clone();
            }
            (BodyFormat::Json { schema: _, fields }, body) => {
                let present = json::read::fields(body.as_deref().unwrap_or_default(), message, fields);
                let present = present.map_err(|problem| match self.query_parameters(descriptor.fields).join(", ") {
                    known if fields.is_empty() && !known.is_empty() => {
                        invalid("body", format_args!("{problem}; send none, and use the query: {known}"))
                    }
                    _ => invalid("body", problem),
                })?;
                if let Some(missing) = self.route.required.iter().find(|field| !present.contains(field)) {
                    return Err(invalid("body", format_args!("missing field `{missing}`; add it")));
                }
                present.into_iter().try_for_each(|field| self.check_nonzero(field, message, index_of(field)))?;
            }
        }
        Ok(())
    }

    fn decode_path(&self, message: &mut dyn Reflect) -> Result<(), Rejection> {
        for (name, text) in self.path.iter().filter(|(name, _)| !self.route.skipped.contains(&name.as_str())) {
            let index = message.descriptor().index_of(name).expect("path parameters are fields of the message");
            match message.slot(index) {
                Slot::U64(id) => *id = parse_id(name, text)?,
                slot => parse_parameter(name, text, slot)?,
            }
        }
        Ok(())
    }

    /// Rejects an explicit 0 or empty string in a field that the route lists as `nonzero`.
    fn check_nonzero(&self, name: &str, message: &dyn Reflect, index: usize) -> Result<(), Rejection> {
        if !self.route.nonzero.contains(&message.descriptor().fields[index]) {
            return Ok(());
        }
        match message.value(index) {
            Some(Value::U32(0) | Value::U64(0)) => Err(invalid(name, format_args!("is 0; {}", self.route.zero_advice))),
            Some(Value::String("")) => Err(invalid(name, "is empty; give a name, or leave it out")),
            _ => Ok(()),
        }
    }
}

/// Parses the ID of a member, a task or a message in a path.
pub(super) fn parse_id(name: &str, text: &str) -> Result<u64, Rejection> {
    text.parse().map_err(|_| invalid(name, format_args!("`{text}` is not the ID of a {name}, such as `17`")))
}

/// Parses a path or query parameter into a field.
fn parse_parameter(name: &str, text: &str, slot: Slot<'_>) -> Result<(), Rejection> {
    let choose = |words: &[&str]| {
        let (last, others) = words.split_last().expect("there is a word to choose");
        invalid(name, format_args!("is `{text}`; choose {} or {last}", others.join(", ")))
    };
    match slot {
        Slot::Bool(field) => *field = text.parse().map_err(|_| choose(&["true", "false"]))?,
        Slot::U32(field) => *field = text.parse().map_err(|_| not_a_number(name, text))?,
        Slot::U64(field) => *field = text.parse().map_err(|_| not_a_number(name, text))?,
        // In a query, a `+` stands for a space.
        Slot::I64(field) => {
            *field = text
                .trim()
                .parse()
                .map_err(|_| invalid(name, format_args!("is `{text}`; give {}", json::read::SIGNED_NUMBER)))?
        }
        Slot::String(field) => text.clone_into(field),
        Slot::Bytes(field) => *field = Bytes::copy_from_slice(text.as_bytes()),
        Slot::Enum(field, words) => *field = json::read::enum_number(words, text).ok_or_else(|| choose(&words[1..]))?,
        Slot::Map(_) | Slot::Message(_) | Slot::List(_) => {
            json::read::field(text.as_bytes(), slot).map_err(|problem| invalid(name, problem))?
        }
    }
    Ok(())
}

/// How many bytes of an oversized body are read and dropped before the error response.
const DISCARDED_BYTES_MAX: usize = 16 * REQUEST_BYTES_MAX;

/// Reads a body within the request's timeout, so that a slow client cannot hold a request permit for longer.
async fn read_body(
    headers: &HeaderMap,
    body: Body,
    timeout_ms: u64,
    mut admit: impl FnMut(usize) -> Result<(), Rejection>,
) -> Result<Bytes, Rejection> {
    let mut check = |bytes| {
        if bytes <= REQUEST_BYTES_MAX {
            return admit(bytes);
        }
        let message = format!("the body has more than {REQUEST_BYTES_MAX} bytes, which is the limit of one request");
        Err(Rejection::new(ErrorCode::TooLarge, message))
    };
    let (mut chunks, timeout) = (body.into_data_stream(), Duration::from_millis(timeout_ms));

    let announced = headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
    if let Err(rejection) = check(announced.unwrap_or(0)) {
        // A client that sends `Expect: 100-continue` reads the response first. Any other client would find the
        // connection closed while it writes, and miss the error.
        if !headers.contains_key(header::EXPECT) {
            let _ = tokio::time::timeout(timeout, discard(chunks)).await;
        }
        return Err(rejection);
    }

    let read = async {
        let mut body = Vec::with_capacity(announced.unwrap_or(0));
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|error| invalid("body", format_args!("cannot be read: {error}")))?;
            check(body.len() + chunk.len())?;
            body.extend_from_slice(&chunk);
        }
        Ok(body.into())
    };
    tokio::time::timeout(timeout, read).await.unwrap_or_else(|_| {
        let message = format!("the body did not arrive within {timeout_ms} ms; nothing was applied");
        Err(Rejection::new(ErrorCode::DeadlineExceeded, message))
    })
}

/// Reads and drops a body, up to [`DISCARDED_BYTES_MAX`].
async fn discard(mut chunks: BodyDataStream) {
    let mut bytes = 0;
    while let Some(Ok(chunk)) = chunks.next().await
        && bytes < DISCARDED_BYTES_MAX
    {
        bytes += chunk.len();
    }
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderValue, Uri};
    use axum::routing::MethodRouter;
    use coterie_proto::v1;
    use futures_util::FutureExt as _;
    use proptest::prelude::*;

    use super::*;

    static ROUTE: Route =
        Route::new("DELETE", "/v1/groups/{group}", "deleteGroup", "Groups.Delete", |_| MethodRouter::new());

    fn read(uri: Uri) -> Result<HttpRequest, Rejection> {
        let request = Request::builder().uri(uri).body(Body::empty()).unwrap();
        let take_permit = |_| panic!("a request without a body takes its permit later");
        HttpRequest::read(&ROUTE, request, &Budget::default(), take_permit)
            .now_or_never()
            .expect("there is no body to wait for")
            .map(|(request, _)| request)
    }

    #[tokio::test]
    async fn a_body_beyond_the_limit_is_too_large() {
        let body = Body::from(vec![b' '; REQUEST_BYTES_MAX + 1]);
        let rejection = read_body(&HeaderMap::new(), body, 5_000, |_| Ok(())).await.unwrap_err();
        assert_eq!(rejection.code, ErrorCode::TooLarge);
        let announced = HeaderMap::from_iter([(header::CONTENT_LENGTH, HeaderValue::from(REQUEST_BYTES_MAX + 1))]);
        let (sender, receiver) = tokio::sync::mpsc::channel(1);
        let body = Body::from_stream(tokio_stream::wrappers::ReceiverStream::new(receiver));
        let writing = async {
            for _ in 0..4 {
                sender.send(Ok::<_, std::io::Error>(Bytes::from(vec![0; REQUEST_BYTES_MAX / 3]))).await.unwrap();
            }
            drop(sender);
        };
        let (rejected, ()) = tokio::join!(read_body(&announced, body, 5_000, |_| Ok(())), writing);
        assert_eq!(
            rejected.unwrap_err().code,
            ErrorCode::TooLarge,
            "a client that writes the whole body gets the error"
        );
    }

    #[tokio::test]
    async fn d12_a_body_that_does_not_arrive_times_out_at_the_deadline() {
        let never = || Body::from_stream(futures_util::stream::pending::<Result<Bytes, std::io::Error>>());
        let rejection = read_body(&HeaderMap::new(), never(), 1, |_| Ok(())).await.unwrap_err();
        assert_eq!(rejection.code, ErrorCode::DeadlineExceeded);
        let request = Request::builder().uri("/v1/groups").header("coterie-timeout-ms", "7").body(never()).unwrap();
        let overloaded = |timeout_ms| Err(Rejection::new(ErrorCode::Overloaded, format!("{timeout_ms}")));
        let rejection = HttpRequest::read(&ROUTE, request, &Budget::default(), overloaded).await.err().unwrap();
        assert_eq!((rejection.code, rejection.message.as_str()), (ErrorCode::Overloaded, "7"));
    }

    #[test]
    fn an_unknown_query_parameter_is_rejected_by_name() {
        let request = read(Uri::from_static("/v1/groups?partition_group=a")).unwrap();
        let message = request.decode::<v1::DeleteGroupRequest>().unwrap_err().message;
        assert_eq!(message, "partition_group: is unknown; this request takes: partition-group");
    }

    #[test]
    fn a_repeated_query_parameter_is_rejected() {
        let rejection = read(Uri::from_static("/v1/groups?after=1.0&after=2.0")).err().unwrap();
        assert_eq!(rejection.message, "after: is given twice");
    }

    #[test]
    fn an_error_in_the_body_names_the_body() {
        let request = HttpRequest { body: Some("{".into()), ..read(Uri::from_static("/")).unwrap() };
        assert!(request.decode::<v1::DeleteGroupRequest>().unwrap_err().message.starts_with("body: "));
    }

    proptest! {
        #[test]
        fn any_request_line_is_decoded_or_is_an_invalid_argument(
            path in "(/[a-zA-Z0-9%._{}~:-]{0,12}){0,6}", query in "([a-z%-]{0,6}=?[a-z0-9%+.]{0,9}&?){0,4}",
        ) {
            let Ok(uri) = format!("/{path}?{query}").parse::<Uri>() else { return Ok(()) };
            if let Err(rejection) = read(uri).and_then(|request| request.decode::<v1::SubmitRequest>()) {
                prop_assert_eq!(rejection.code, ErrorCode::InvalidArgument);
            }
        }
    }
}
