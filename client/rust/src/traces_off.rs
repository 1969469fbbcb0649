//! Takes the place of `traces.rs` without the feature `opentelemetry`, and does nothing.

use coterie_proto::v1;

pub(crate) struct CallSpan;

impl CallSpan {
    pub(crate) fn around<F>(call: F) -> (Self, F) {
        (Self, call)
    }

    pub(crate) fn for_operation(_: &mut v1::Operation) -> Self {
        Self
    }

    pub(crate) fn finish(self, _: Option<&str>) {}
}

pub(crate) fn inject(_: &mut tonic::Request<()>) {}

pub(crate) fn in_current_trace<F>(future: F) -> F {
    future
}
