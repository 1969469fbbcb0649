//! The output of scenarios. One that runs beside others prints all its lines at its end, so that they stay together.

use std::cell::RefCell;

thread_local! {
    /// The lines of this thread's scenario, while it has a [`Buffer`].
    static LINES: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Prints a line of this thread's scenario.
pub(crate) fn print(line: &str) {
    LINES.with_borrow_mut(|buffered| match buffered {
        Some(lines) => lines.push(line.to_owned()),
        None => println!("{line}"),
    });
}

/// Holds back this thread's lines until it is dropped, also by a panic.
pub(crate) struct Buffer;

impl Buffer {
    /// Names the scenario at once, so that the log of an interrupted run shows what was running.
    pub(crate) fn start(scenario: &str) -> Self {
        println!("started {scenario}");
        LINES.set(Some(Vec::new()));
        Self
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let lines = LINES.take().unwrap_or_default();
        println!("{}", lines.join("\n"));
    }
}
