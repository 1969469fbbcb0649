//! Declares how a gRPC method appears over HTTP.
//!
//! Each field of the request message comes from one place:
//!
//! 1. from the path, if the path has a parameter of that name;
//! 2. from the body, if [`Route::body`] lists the field;
//! 3. otherwise from a query parameter with `-` in place of `_`, unless the field is in [`Route::skipped`].
//!
//! The response is the response message as JSON. The other settings of a [`Route`] declare the exceptions.

use axum::http::StatusCode;
use axum::routing::MethodRouter;

use crate::base::metering::OnStall;
use crate::services::api::ops::{OperationClass, Ops};

/// Builds the axum handler of a route. The macros in `handler.rs` produce these functions.
pub type Handler = fn(&'static Route) -> MethodRouter<Ops>;

/// The query parameter that repeats [`Route::confirmed`].
pub const CONFIRM: &str = "confirm";

/// One HTTP method on one path.
#[derive(Debug)]
pub struct Route {
    /// The HTTP method.
    pub method: &'static str,
    /// The path, with parameters in braces.
    pub path: &'static str,
    /// The `operationId` in the OpenAPI document.
    pub operation_id: &'static str,
    /// The gRPC method that the route mirrors, as `Service.Method`. Empty if there is none.
    pub rpc: &'static str,
    /// Builds the handler.
    pub handler: Handler,
    /// The format of the request body.
    pub body: BodyFormat,
    /// Fields that the JSON body must have.
    pub required: &'static [&'static str],
    /// Fields that reject an explicit 0 or empty string, because that would silently select the default.
    pub nonzero: &'static [&'static str],
    /// The fix that the error for such a 0 gives.
    pub zero_advice: &'static str,
    /// Fields that are not decoded: the handler sets them, or they keep their defaults.
    pub skipped: &'static [&'static str],
    /// Query parameters that are not fields. The handler reads them.
    pub extra_parameters: &'static [Parameter],
    /// A path parameter that the query must repeat as [`CONFIRM`]. Clients resolve `..` in a path, which turns the
    /// deletion of an entry or a member of that name into the deletion of its parent.
    pub confirmed: Option<&'static str>,
    /// The status of a successful JSON response.
    pub status: StatusCode,
    /// Fields of the response message that the JSON leaves out.
    pub omitted: &'static [&'static str],
    /// The limit under which the body is read.
    pub(super) class: OperationClass,
}

/// The format of a request body.
#[derive(Clone, Copy, Debug)]
pub enum BodyFormat {
    /// The body is ignored.
    Ignored,
    /// The body is a JSON object. An empty body counts as `{}`.
    Json {
        /// The name of the object's schema in the OpenAPI document.
        schema: &'static str,
        /// The fields that the object may have.
        fields: &'static [&'static str],
    },
    /// The body is the value of a `bytes` field. Without a body, an optional field stays unset.
    Raw {
        /// The name of the field.
        field: &'static str,
    },
}

/// A query parameter that is not a field of the request message.
#[derive(Debug)]
pub struct Parameter {
    /// The name in the query.
    pub name: &'static str,
    /// The allowed values. Empty: any string.
    pub values: &'static [&'static str],
    /// The description in the OpenAPI document.
    pub description: &'static str,
}

impl Route {
    /// Returns a route without exceptions. A GET ignores its body; other methods accept only an empty object.
    pub(super) const fn new(
        method: &'static str,
        path: &'static str,
        operation_id: &'static str,
        rpc: &'static str,
        handler: Handler,
    ) -> Self {
        let body = match method.as_bytes() {
            b"GET" => BodyFormat::Ignored,
            _ => BodyFormat::Json { schema: "Empty", fields: &[] },
        };
        Self {
            method,
            path,
            operation_id,
            rpc,
            handler,
            body,
            required: &[],
            nonzero: &[],
            zero_advice: "choose 1 or more, or leave it out",
            skipped: &[],
            extra_parameters: &[],
            confirmed: None,
            status: StatusCode::OK,
            omitted: &[],
            class: OperationClass::Ordinary,
        }
    }

    /// Returns the same route at another path.
    pub(super) const fn at(self, path: &'static str, operation_id: &'static str) -> Self {
        Self { path, operation_id, ..self }
    }

    pub(super) const fn json_body(self, schema: &'static str, fields: &'static [&'static str]) -> Self {
        Self { body: BodyFormat::Json { schema, fields }, ..self }
    }

    pub(super) const fn raw_body(self, field: &'static str) -> Self {
        Self { body: BodyFormat::Raw { field }, ..self }
    }

    pub(super) const fn required(self, required: &'static [&'static str]) -> Self {
        Self { required, ..self }
    }

    pub(super) const fn nonzero(self, nonzero: &'static [&'static str]) -> Self {
        Self { nonzero, ..self }
    }

    pub(super) const fn zero_advice(self, zero_advice: &'static str) -> Self {
        Self { zero_advice, ..self }
    }

    pub(super) const fn skip(self, skipped: &'static [&'static str]) -> Self {
        Self { skipped, ..self }
    }

    pub(super) const fn extra_parameters(self, extra_parameters: &'static [Parameter]) -> Self {
        Self { extra_parameters, ..self }
    }

    pub(super) const fn confirm(self, path_parameter: &'static str) -> Self {
        Self { confirmed: Some(path_parameter), ..self }
    }

    pub(super) const fn status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    pub(super) const fn omit(self, omitted: &'static [&'static str]) -> Self {
        Self { omitted, ..self }
    }

    /// Returns the names of the path parameters.
    pub fn path_parameters(&self) -> impl Iterator<Item = &'static str> {
        self.path.split('/').filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'))
    }

    /// Returns the names of the query parameters that are not fields.
    pub(super) fn extra_names(&self) -> impl Iterator<Item = &'static str> {
        self.extra_parameters.iter().map(|extra| extra.name).chain(self.confirmed.map(|_| CONFIRM))
    }

    /// Returns whether a field of the request message is a query parameter.
    pub fn is_query_field(&self, field: &str) -> bool {
        let in_body = match self.body {
            BodyFormat::Ignored => false,
            BodyFormat::Json { schema: _, fields } => fields.contains(&field),
            BodyFormat::Raw { field: raw } => raw == field,
        };
        !in_body && !self.skipped.contains(&field) && self.path_parameters().all(|name| name != field)
    }

    /// Marks an operation that keeps or ends a claim.
    pub(super) const fn upkeep(self) -> Self {
        Self { class: OperationClass::Upkeep, ..self }
    }

    /// Marks the renewal of a lease.
    pub(super) const fn renewal(self) -> Self {
        Self { class: OperationClass::Renewal, ..self }
    }

    /// Returns what may happen to its stream if that is not read. Only a watch holds no claim.
    pub(super) fn on_stall(&self) -> OnStall {
        match self.rpc {
            "Tasks.Consume" | "Messages.Receive" => OnStall::KeepDelivering,
            _ if self.path.ends_with("/watch") => OnStall::Evict,
            _ => OnStall::Keep,
        }
    }
}

/// Returns the characters of a field's name as a query parameter.
pub fn query_name(field: &str) -> impl Iterator<Item = char> {
    field.chars().map(|letter| if letter == '_' { '-' } else { letter })
}
