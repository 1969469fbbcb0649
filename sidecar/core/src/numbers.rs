//! Numbers with units: sizes, and advice for a string that was given where an integer is expected.

use bytesize::ByteSize;
use jiff::{Span, SpanRelativeTo};

/// Returns what to write instead of `text`. A field whose name ends in `_ms` or `-ms` takes milliseconds.
pub fn advice(field: &str, text: &str) -> String {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return "give a smaller number".to_owned();
    }
    if let Ok(number) = text.trim_matches(|c: char| c.is_whitespace() || c == '"' || c == '\'').parse::<u64>() {
        return format!("give the digits alone: {number}");
    }
    if !field.ends_with("_ms") && !field.ends_with("-ms") {
        return "give a whole number without a sign or a unit, such as 3".to_owned();
    }
    match duration_ms(text.trim()) {
        Some(ms) => format!("give milliseconds without a unit: {ms}"),
        None => "give a whole number of milliseconds, such as 5000".to_owned(),
    }
}

/// Parses `5s`, `1.5 min` or `1m30s`.
fn duration_ms(text: &str) -> Option<u64> {
    let duration = text.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    duration.as_millis().try_into().ok()
}

/// Parses a size such as `32Mi`, `1.5 GiB` or `500MB`. A bare `m` is no unit, because Kubernetes reads it as a thousandth.
pub(crate) fn size_bytes(text: &str) -> Option<u64> {
    let text = Some(text.trim()).filter(|text| !text.ends_with('m'))?;
    text.parse().ok().map(|ByteSize(bytes)| bytes).filter(|bytes| *bytes < u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_contains_the_intended_number() {
        for (text, ending) in [
            ("5s", ": 5000"),
            ("1.5 min", ": 90000"),
            ("1m30s", ": 90000"),
            ("\"3\"", ": 3"),
            ("-5s", "such as 5000"),
            ("", "such as 5000"),
            ("99999999999999999999", "a smaller number"),
        ] {
            assert!(advice("ttl_ms", text).ends_with(ending), "{text}: {}", advice("ttl_ms", text));
        }
        assert!(advice("limit", "5s").ends_with("such as 3"));
    }
}
