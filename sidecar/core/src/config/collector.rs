//! The OpenTelemetry collector that receives a sidecar's spans, and the settings that choose it.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use super::address::Address;

/// Where a sidecar exports its spans.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Collector {
    /// Its receiver of OTLP over gRPC.
    pub endpoint: CollectorEndpoint,
    /// The PEM file with the authorities that may sign its certificate. Only TLS needs it.
    pub ca: PathBuf,
}

/// `http://host:port` or `https://host:port`. Without a scheme, it is `http`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectorEndpoint {
    /// The host and the port.
    pub address: Address,
    /// Whether the scheme is `https`.
    pub is_tls: bool,
}

impl CollectorEndpoint {
    /// Chooses the endpoint from the sidecar's own setting or, if that is empty, from OpenTelemetry's standard
    /// variables. `None` means that traces are off.
    ///
    /// # Errors
    /// The setting that is unusable, the cause and the fix.
    pub fn choose(own: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<Option<Self>, String> {
        let parse = |name: &str, text: &str| text.parse().map(Some).map_err(|cause| format!("{name}: {cause}"));
        match own.trim() {
            "" => {}
            own if own.eq_ignore_ascii_case("off") => return Ok(None),
            own => return parse("--traces-endpoint or COTERIE_TRACES_ENDPOINT", own),
        }
        let get = |name: &'static str| {
            let value = variable(name)?.trim().to_ascii_lowercase();
            (!value.is_empty()).then_some((name, value))
        };
        let is_disabled = get("OTEL_SDK_DISABLED").is_some_and(|(_, value)| value == "true")
            || get("OTEL_TRACES_EXPORTER").is_some_and(|(_, list)| list.split(',').all(|it| it.trim() != "otlp"));
        let endpoint = get("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT").or_else(|| get("OTEL_EXPORTER_OTLP_ENDPOINT"));
        let Some((name, endpoint)) = endpoint.filter(|_| !is_disabled) else { return Ok(None) };
        match get("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL").or_else(|| get("OTEL_EXPORTER_OTLP_PROTOCOL")) {
            Some((name, protocol)) if protocol != "grpc" => Err(format!(
                "{name}: is `{protocol}`, and the sidecar exports only by `grpc`; set COTERIE_TRACES_ENDPOINT to the \
                 collector's gRPC receiver, or to `off`"
            )),
            _ => parse(name, &endpoint),
        }
    }
}

impl FromStr for CollectorEndpoint {
    /// The cause and the fix. They never repeat credentials or a path, which may hold a token.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid =
            |cause: &str| format!("{cause}; name the collector's OTLP/gRPC receiver, such as http://collector:4317");
        let text = text.trim().to_ascii_lowercase();
        let (is_tls, rest) = match text.split_once("://").unwrap_or(("http", &text)) {
            ("http", rest) => (false, rest),
            ("https", rest) => (true, rest),
            _ => return Err(invalid("the scheme is neither http nor https")),
        };
        let rest = rest.strip_suffix('/').unwrap_or(rest);
        if rest.bytes().any(|byte| matches!(byte, b'/' | b'@' | b'?' | b'#')) {
            return Err(invalid("the URL has more than a host and a port"));
        }
        Ok(Self { address: rest.parse().map_err(|cause: String| invalid(&cause))?, is_tls })
    }
}

impl fmt::Display for CollectorEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.is_tls { "https" } else { "http" }, self.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(own: &str, variables: &[(&str, &str)]) -> String {
        let variable = |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
        match CollectorEndpoint::choose(own, &variable) {
            Ok(endpoint) => endpoint.map_or("off".to_owned(), |endpoint| endpoint.to_string()),
            Err(error) => error,
        }
    }

    #[test]
    fn an_endpoint_is_read_as_people_write_it() {
        assert_eq!(choose(" HTTP://Collector:4317/ ", &[]), "http://collector:4317");
        assert_eq!(choose("collector:4317", &[]), "http://collector:4317");
        assert_eq!(choose("https://[::1]:443", &[]), "https://[::1]:443");
        for wrong in ["collector", "ftp://a:1", "http://a:4318/v1/secret", "https://me:secret@a:1", "http://"] {
            let error = choose(wrong, &[]);
            assert!(error.starts_with("--traces-endpoint") && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn the_standard_variables_count_only_without_the_sidecars_own_setting() {
        let general = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://general:1");
        let http = ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf");
        assert_eq!(choose("", &[http]), "off");
        assert_eq!(choose("", &[general, ("OTEL_TRACES_EXPORTER", "console, otlp")]), "http://general:1");
        assert_eq!(choose("", &[general, ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "traces:1")]), "http://traces:1");
        assert_eq!(choose("", &[general, ("OTEL_SDK_DISABLED", "TRUE")]), "off");
        assert_eq!(choose("", &[general, ("OTEL_TRACES_EXPORTER", "none")]), "off");
        assert!(choose("", &[general, http]).starts_with("OTEL_EXPORTER_OTLP_PROTOCOL: is `http/protobuf`"));
        assert_eq!(choose("own:1", &[general, http]), "http://own:1");
        assert_eq!(choose("Off", &[general]), "off");
    }
}
