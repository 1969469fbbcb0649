//! Parses and formats a line of `kubectl logs --timestamps`.

use clap::ValueEnum;
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::escape;
use crate::kubernetes::object::text;
use crate::table::or_dash;

/// The level of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(super) enum Level {
    Trace,
    Debug,
    Info,
    #[value(alias = "warning")]
    Warn,
    Error,
}

/// One line of one pod.
pub(super) struct LogLine<'a> {
    pod: &'a str,
    /// When the container runtime received the line. The kubelet's own remarks have no time.
    pub(super) time: Option<Timestamp>,
    body: &'a str,
}

impl<'a> LogLine<'a> {
    pub(super) fn parse(pod: &'a str, line: &'a str) -> Self {
        let stamped = line.split_once(' ').and_then(|(time, body)| Some((Some(time.parse().ok()?), body)));
        let (time, body) = stamped.unwrap_or((None, line));
        Self { pod, time, body }
    }

    /// Returns the line as text and as JSON, unless its level is below `least`.
    pub(super) fn render(&self, least: Option<Level>) -> Option<(String, Value)> {
        let time = self.time.map(|time| format!("{time:.3}"));
        let record = serde_json::from_str::<Value>(self.body).ok().filter(|record| record["fields"].is_object());
        let mut record = record.unwrap_or_else(|| json!({"timestamp": time, "fields": {"message": self.body}}));
        record["pod"] = self.pod.into();
        let (level, fields) = (text(&record["level"]), &record["fields"]);
        if Level::from_str(level, true).is_ok_and(|level| Some(level) < least) {
            return None;
        }
        let time = time.as_deref().unwrap_or("-");
        let mut line = format!("{time} {} {:5} {}", self.pod, or_dash(level), text(&fields["message"]));
        for (key, value) in fields.as_object()?.iter().filter(|(key, _)| *key != "message") {
            line += &match value.as_str().filter(|word| !word.contains(' ')) {
                Some(word) => format!(" {key}={word}"),
                None => format!(" {key}={value}"),
            };
        }
        Some((escape::line(&line), record))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(body: &str, least: Level) -> Option<String> {
        let line = format!("2026-01-02T04:04:05.678901234+01:00 {body}");
        Some(LogLine::parse("orders-0", &line).render(Some(least))?.0)
    }

    #[test]
    fn a_record_becomes_one_line_in_utc_without_control_characters() {
        let record = r#"{"level":"WARN","fields":{"message":"left\n\u001b[2J","group":"a b","term":3}}"#;
        let expected = r#"2026-01-02T03:04:05.678Z orders-0 WARN  left\n\u{1b}[2J group="a b" term=3"#;
        assert_eq!(render(record, Level::Warn).as_deref(), Some(expected));
        assert_eq!(render(record, Level::Error), None);
    }

    #[test]
    fn a_line_that_is_no_record_passes_every_level() {
        for body in ["thread 'main' panicked", "42", "[1]"] {
            assert!(render(body, Level::Error).is_some_and(|line| line.ends_with(body)), "{body}");
        }
    }
}
