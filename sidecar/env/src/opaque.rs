//! A shared pointer that hides its content from the compiler's proofs of `Send` and `Sync`.
//!
//! rustc walks through all fields of a type for such a proof, and does it anew for many methods under `async_trait`. The sidecar's
//! services reach thousands of types, down to those of Raft. A trait object ends the walk.

use std::borrow::Borrow;
use std::ops::Deref;
use std::sync::Arc;

/// Like an [`Arc`], at the cost of one virtual call for each access.
pub struct OpaqueArc<T>(Arc<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> OpaqueArc<T> {
    /// Moves a value behind the pointer.
    pub fn new(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T> Clone for OpaqueArc<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for OpaqueArc<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}
