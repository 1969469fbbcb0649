//! The log levels that the sidecar, the operator and the command line accept.

/// The default log filter.
pub const DEFAULT: &str = "info";

const LEVELS: [&str; 12] = ["off", "error", "warn", "info", "debug", "trace", "0", "1", "2", "3", "4", "5"];

/// A part of a log filter that names no level.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{0}` is not a log level; use error, warn, info, debug, trace or off, or a list such as `info,openraft=debug`"
)]
pub struct UnknownLogLevel(String);

/// Checks a comma-separated list of `LEVEL` and `target=LEVEL`. `tracing` treats any other word as a target, and
/// silences all others unless the list has a `LEVEL`. So without one, only Coterie's own targets may appear as a word.
///
/// # Errors
/// The first invalid part.
pub fn check(filter: &str) -> Result<(), UnknownLogLevel> {
    let has_level = directives(filter).any(is_level);
    let unknown = directives(filter).find(|part| !is_directive(part, has_level));
    unknown.map_or(Ok(()), |part| Err(UnknownLogLevel(part.to_owned())))
}

/// Returns the filter for `tracing`: without spaces, and [`DEFAULT`] if it is empty.
///
/// # Errors
/// As [`check`].
pub fn normalize(filter: &str) -> Result<String, UnknownLogLevel> {
    check(filter)?;
    let parts: Vec<&str> = directives(filter).collect();
    Ok(if parts.is_empty() { DEFAULT.to_owned() } else { parts.join(",") })
}

fn directives(filter: &str) -> impl Iterator<Item = &str> {
    filter.split(',').map(str::trim).filter(|part| !part.is_empty())
}

fn is_level(word: &str) -> bool {
    LEVELS.iter().any(|level| level.eq_ignore_ascii_case(word))
}

fn is_directive(part: &str, has_level: bool) -> bool {
    if let Some((target, level)) = part.rsplit_once('=') {
        return !target.is_empty() && !target.contains(' ') && is_level(level);
    }
    let is_path = part.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | ':'));
    is_path && (has_level || part.starts_with("coterie") || part.starts_with("openraft"))
}
