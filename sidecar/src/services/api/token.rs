//! Requires a bearer token on every request, if the sidecar is configured with one.
//!
//! Every process in the pod reaches the API, and so does an attacker who can make an application there fetch a URL. Only
//! a caller that was given the token can send it.

use axum::extract::Request;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use coterie_core::{ErrorCode, Rejection};
use ring::digest::{Digest, SHA256, digest};

use super::{error, page};

/// The authentication scheme, in any letter case (RFC 9110, 11.1).
const SCHEME: &[u8] = b"Bearer ";

/// The hash of the API token. Only hashes are compared, so the time of a comparison reveals nothing about the token.
#[derive(Clone, Copy)]
pub(super) struct Token(Digest);

impl Token {
    pub(super) fn new(token: &str) -> Self {
        Self(digest(&SHA256, token.trim().as_bytes()))
    }

    fn matches(&self, headers: &HeaderMap) -> bool {
        let credentials = headers.get(AUTHORIZATION).and_then(|value| value.as_bytes().split_at_checked(SCHEME.len()));
        credentials.is_some_and(|(scheme, token)| {
            scheme.eq_ignore_ascii_case(SCHEME) && digest(&SHA256, token.trim_ascii()).as_ref() == self.0.as_ref()
        })
    }

    /// Returns the response to a request that does not have the token, or `None` if it has.
    pub(super) fn reject(&self, request: &Request) -> Option<Response> {
        if self.matches(request.headers()) {
            return None;
        }
        // An address bar cannot send the token. The page holds no data, and asks for it.
        if page::is_requested(request) {
            return Some((StatusCode::FORBIDDEN, page::response()).into_response());
        }
        let message = "this sidecar requires its API token: set COTERIE_TOKEN, which the SDKs and `coterie` \
                       send, or send the header `authorization: Bearer TOKEN`";
        Some(error::reject(request.headers(), Rejection::new(ErrorCode::Forbidden, message)))
    }
}
