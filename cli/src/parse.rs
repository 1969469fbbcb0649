//! Parsers of argument values, in the forms that people type.

use std::time::Duration;

use coterie_core::limits::{SESSION_TTL_MS_MAX, SESSION_TTL_MS_MIN};
use jiff::{Span, SpanRelativeTo};

/// Parses a number of seconds, or a duration with units: `30`, `1.5`, `500ms`, `1h30m`, `1d`.
pub(crate) fn duration(text: &str) -> Result<Duration, &'static str> {
    let text = text.trim();
    if has_ambiguous_comma(text) {
        return Err("the comma may separate thousands or start a fraction; write 1500s or 1.5s, not 1,500s");
    }

    let with_units = || {
        let span: Span = text.parse().ok()?;
        span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
    };
    let seconds = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds.or_else(with_units).ok_or("use seconds, or a duration such as 500ms, 30s, 5m, 1h30m or 1d")
}

/// Returns whether a comma may be a thousands separator, as in `1,500s`. jiff reads it as a decimal comma, which is the
/// only meaning in `1,5s`, `0,500s` and `00:00:01,500`.
fn has_ambiguous_comma(text: &str) -> bool {
    text.match_indices(',').any(|(at, _)| {
        let whole = text[..at].rsplit(|c: char| !c.is_ascii_digit() && c != ':').next().unwrap_or_default();
        let digits_after = text[at + 1..].bytes().take_while(u8::is_ascii_digit).count();
        digits_after == 3 && whole.parse::<u64>().is_ok_and(|whole| whole > 0)
    })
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
    fn a_comma_is_refused_only_where_it_may_separate_thousands() {
        for text in ["1,000s", "1,000", "86,400 seconds", "2,500ms", "1,440m", "1h 1,000s", "1,000,000ms", "PT3,600S"] {
            assert!(duration(text).unwrap_err().contains("thousands"), "{text}");
        }
        for text in ["1 000s", "1'000s", "1_000s", "1.000.000ms", "1, 000s", "1\u{202f}000s", "1.000,5s"] {
            assert!(duration(text).is_err(), "{text}");
        }
        for text in ["1,5s", "1,50s", "1.500s", "0,025m", "1s, 500ms", "00:00:01,500"] {
            assert_eq!(duration(text), Ok(Duration::from_millis(1_500)), "{text}");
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
