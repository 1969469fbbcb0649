//! The clocks.

/// A clock. Reading it never blocks and never fails.
pub trait Clock: Send + Sync + 'static {
    /// Returns the milliseconds since an arbitrary point. Never goes back, and keeps running while the machine is
    /// suspended. Deadlines use this clock.
    fn monotonic_ms(&self) -> u64;

    /// Returns the milliseconds since the Unix epoch. May step in either direction. It serves timestamps for people,
    /// and the replicated logical time, which is the maximum of the leaders' readings.
    fn wall_ms(&self) -> u64;

    /// Returns the wall clock in nanoseconds, for spans.
    fn wall_ns(&self) -> u64 {
        self.wall_ms().saturating_mul(1_000_000)
    }
}
