//! The time by which a caller needs its response.

use std::time::Duration;

use coterie_core::limits::DEADLINE_MS_DEFAULT;
use coterie_env::Env;

use crate::base::limits::ATTEMPT_MS_MAX;
use crate::base::traces::{Span, SpanHandle};

/// A deadline on the monotonic clock. Every step of a request receives it, so it also carries the request's span.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    at_ms: u64,
    /// How much longer an attempt may take that a leader is working on.
    grace_ms: u64,
    span: SpanHandle,
}

impl Deadline {
    /// Returns the deadline `ms` milliseconds from now.
    pub fn after_ms(env: &Env, ms: u64) -> Self {
        Self { at_ms: env.clock.monotonic_ms().saturating_add(ms), grace_ms: 0, span: SpanHandle::default() }
    }

    /// Returns this deadline for the steps inside `span`.
    pub fn within(self, span: &Span) -> Self {
        Self { span: span.handle(), ..self }
    }

    /// Returns another deadline of the same request, `ms` milliseconds from now.
    pub fn reset(self, env: &Env, ms: u64) -> Self {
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

    /// Returns the deadline of periodic work, which gives up soon if there is no leader, but waits for a slow one.
    pub(crate) fn for_attempt(env: &Env) -> Self {
        Self::after_ms(env, 0).with_short_search(env, DEADLINE_MS_DEFAULT)
    }

    /// Like [`Self::for_attempt`], for a step of this request that leaves half of the time to a fallback.
    pub fn before_fallback(self, env: &Env) -> Self {
        self.with_short_search(env, self.at_ms.saturating_sub(env.clock.monotonic_ms()) / 2)
    }

    fn with_short_search(self, env: &Env, total_ms: u64) -> Self {
        let search_ms = total_ms.min(ATTEMPT_MS_MAX);
        Self { grace_ms: total_ms - search_ms, ..self.reset(env, search_ms) }
    }

    /// Returns how long an attempt that has started before the deadline may outlast it.
    pub(crate) fn grace(&self) -> Duration {
        Duration::from_millis(self.grace_ms)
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
