//! The time by which a caller needs its response.

use std::time::Duration;

use coterie_core::limits::DEADLINE_MS_DEFAULT;
use coterie_env::Env;

use crate::base::traces::{Span, SpanHandle};

/// A deadline on the monotonic clock. Every step of a request receives it, so it also carries the request's span.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    at_ms: u64,
    span: SpanHandle,
}

impl Deadline {
    /// Returns the deadline `ms` milliseconds from now.
    pub fn after_ms(env: &Env, ms: u64) -> Self {
        Self { at_ms: env.clock.monotonic_ms().saturating_add(ms), span: SpanHandle::default() }
    }

    /// Returns this deadline for the steps inside `span`.
    pub(crate) fn within(self, span: &Span) -> Self {
        Self { span: span.handle(), ..self }
    }

    /// Returns another deadline of the same request, `ms` milliseconds from now.
    pub(crate) fn reset(self, env: &Env, ms: u64) -> Self {
        Self { span: self.span, ..Self::after_ms(env, ms) }
    }

    /// Returns the span of the request.
    pub(crate) fn span(&self) -> SpanHandle {
        self.span
    }

    /// Returns the deadline of a request that the sidecar itself starts now.
    pub fn for_request(env: &Env) -> Self {
        Self::after_ms(env, DEADLINE_MS_DEFAULT)
    }

    /// Returns the time left, or zero once the deadline has passed.
    pub fn remaining(&self, env: &Env) -> Duration {
        Duration::from_millis(self.at_ms.saturating_sub(env.clock.monotonic_ms()))
    }

    /// Returns whether the deadline has passed.
    pub fn passed(&self, env: &Env) -> bool {
        self.remaining(env).is_zero()
    }
}
