//! Parsers of argument values, in the forms that people type.

use std::time::Duration;

use coterie_core::limits::{SESSION_TTL_MS_MAX, SESSION_TTL_MS_MIN};
use jiff::{Span, SpanRelativeTo};

/// Parses a number of seconds, or a duration with units: `30`, `1.5`, `500ms`, `1h30m`, `1d`.
pub(crate) fn duration(text: &str) -> Result<Duration, &'static str> {
    let text = text.trim();
    if text.contains(',') {
        return Err("a comma may separate thousands or start a fraction; write 1500s or 1.5s, not 1,500s");
    }

    let with_units = || {
        let span: Span = text.parse().ok()?;
        span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
    };
    let seconds = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds.or_else(with_units).ok_or("use seconds, or a duration such as 500ms, 30s, 5m, 1h30m or 1d")
}

/// Parses `--confirm-timeout`, which has the bounds of a session timeout.
pub(crate) fn confirm_timeout(text: &str) -> Result<Duration, &'static str> {
    let bounds = Duration::from_millis(SESSION_TTL_MS_MIN)..=Duration::from_millis(SESSION_TTL_MS_MAX);
    Some(duration(text)?).filter(|timeout| bounds.contains(timeout)).ok_or("use 1s to 1h")
}

/// Expands a port, a `host:port` or a socket's path to an endpoint. The client validates the result.
pub fn endpoint(text: &str) -> String {
    let text = text.trim();
    if text.starts_with("unix:") || text.contains("://") {
        text.to_owned()
    } else if text.starts_with(['/', '.']) || text.ends_with(".sock") {
        format!("unix:{text}")
    } else if let Ok(port) = text.trim_start_matches(':').parse::<u16>() {
        format!("http://127.0.0.1:{port}")
    } else if text.contains(':') {
        format!("http://{text}")
    } else {
        text.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_seconds_or_have_units() {
        for (text, ms) in
            [("4", 4_000), ("0.5", 500), ("250ms", 250), ("5 s", 5_000), ("1h30m", 5_400_000), ("1d", 86_400_000)]
        {
            assert_eq!(duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "-1", "-5s", "soon", "inf", "NaN", "1 month"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_comma_and_other_separators_of_thousands_are_refused() {
        for text in ["1,000s", "1,000", "86,400 seconds", "1h 1,000s", "PT3,600S", "1,5s"] {
            assert!(duration(text).unwrap_err().contains("thousands"), "{text}");
        }
        for text in ["1 000s", "1'000s", "1_000s", "1.000.000ms", "1, 000s", "1\u{202f}000s", "1.000,5s"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn endpoints_need_no_scheme() {
        for text in ["7310", ":7310", "127.0.0.1:7310", " http://127.0.0.1:7310 "] {
            assert_eq!(endpoint(text), "http://127.0.0.1:7310");
        }
        assert_eq!(endpoint("/run/a"), "unix:/run/a");
        assert_eq!(endpoint("unix:a.sock"), "unix:a.sock");
    }
}
