//! Reads the variables of an object storage as Secrets really have them. No message quotes a value, which may be secret.

use anyhow::{Context as _, Result, ensure};
use object_store::Certificate;
use reqwest::Url;
use serde_json::Value;

/// Each holds the path of a PEM file with further certificate authorities, or its content.
const AUTHORITY_VARIABLES: [&str; 2] = ["COTERIE_STORAGE_CA", "AWS_CA_BUNDLE"];
/// The endings of the variables with the address of the storage, or of a service that issues its credentials.
const URLS: [&str; 7] = ["ENDPOINT", "_URL", "_URL_S3", "_URL_STS", "AUTHORITY_HOST", "FULL_URI", "WORKLOAD_HOST"];
/// The addresses of the storage itself, which need `ALLOW_HTTP` without TLS.
const STORAGE_URLS: [&str; 6] = [
    "AWS_ENDPOINT",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT_URL_S3",
    "AZURE_ENDPOINT",
    "AZURE_STORAGE_ENDPOINT",
    "GOOGLE_BASE_URL",
];
/// Parts of the names of variables that hold a path, JSON or PEM.
const FREE_TEXTS: [&str; 4] = ["_FILE", "SERVICE_ACCOUNT", "APPLICATION_CREDENTIALS", "CA_CERTIFICATE"];
/// The spellings that object_store accepts.
const BOOLEANS: [&str; 10] = ["true", "false", "1", "0", "on", "off", "yes", "no", "y", "n"];

/// The variables that are set, without blanks, line ends or a byte order mark around their values.
pub(super) struct Variables(Vec<(String, String)>);

impl Variables {
    pub(super) fn from_env() -> Self {
        let texts = std::env::vars_os().map(|(name, value)| (name.display().to_string(), value.display().to_string()));
        Self::new(texts)
    }

    fn new(variables: impl Iterator<Item = (String, String)>) -> Self {
        let trim = |value: &str| value.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}').to_owned();
        Self(variables.map(|(name, value)| (name, trim(&value))).filter(|(_, value)| !value.is_empty()).collect())
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str())
    }

    /// Returns the settings of one kind of storage: the variables with its prefix, and one that has none.
    pub(super) fn settings<Key: std::str::FromStr>(
        &self,
        prefix: &str,
        other: Option<&str>,
    ) -> Result<Vec<(Key, &str)>> {
        let own = self.0.iter().filter(|(name, _)| name.starts_with(prefix) || Some(name.as_str()) == other);
        let known = own.filter_map(|(name, value)| Some((name, name.to_ascii_lowercase().parse().ok()?, value)));
        known.map(|(name, key, value)| self.check(prefix, name, value).map(|()| (key, value.as_str()))).collect()
    }

    /// Refuses a value that cannot be part of a request.
    fn check(&self, prefix: &str, name: &str, value: &str) -> Result<()> {
        if name == "GOOGLE_SERVICE_ACCOUNT_KEY"
            && let Some(url) = value.parse::<Value>().unwrap_or_default()["gcs_base_url"].as_str()
        {
            self.check_url(prefix, &format!("`gcs_base_url` in {name}"), url)?;
        }
        if name.ends_with("ALLOW_HTTP") {
            ensure!(
                BOOLEANS.contains(&&*value.to_lowercase()),
                "{name} is neither true nor false; give one, without quotes"
            );
        }
        if FREE_TEXTS.iter().any(|part| name.contains(part)) {
            return Ok(());
        }
        ensure!(
            value.chars().all(|c| matches!(c, ' '..='~')),
            "{name} has a line break or another character that is not printable ASCII; give it one plain line"
        );
        if name.ends_with("REGION") || name.ends_with("ACCOUNT_NAME") {
            let is_word = value.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
            ensure!(is_word, "{name} has a space, a quote or another sign; give only letters, digits and `-`");
        }
        if name.ends_with("TIMEOUT") {
            let has_unit = value.starts_with(|c: char| c.is_ascii_digit()) && value.ends_with(char::is_alphabetic);
            ensure!(has_unit, "{name} is not a duration; give a number and its unit, such as 90s");
        }
        if URLS.iter().any(|end| name.ends_with(end)) && !name.contains("_USE_") && !name.contains("PROXY") {
            self.check_url(prefix, name, value)?;
        }
        Ok(())
    }

    /// Checks the address of Azure's emulator, which object_store reads itself.
    pub(super) fn check_emulator(&self) -> Result<()> {
        const NAME: &str = "AZURITE_BLOB_STORAGE_URL";
        self.get(NAME).map_or(Ok(()), |url| self.check_url("AZURE_", NAME, url))
    }

    fn check_url(&self, prefix: &str, name: &str, value: &str) -> Result<()> {
        let has_scheme =
            value.split_once("://").is_some_and(|(scheme, _)| ["http", "https"].contains(&&*scheme.to_lowercase()));
        ensure!(has_scheme, "{name} does not start with a scheme; put `https://` before the host");
        let is_valid = Url::parse(value).is_ok() && value.parse::<tonic::transport::Uri>().is_ok();
        ensure!(is_valid, "{name} is not a valid URL; use the form https://HOST:PORT");
        // Each failed request would print it.
        let has_password = STORAGE_URLS.contains(&name) && Url::parse(value).is_ok_and(|url| url.password().is_some());
        ensure!(!has_password, "{name} has a password; give the keys in their own variables");

        let allow = format!("{prefix}ALLOW_HTTP");
        let is_plain = STORAGE_URLS.contains(&name) && value.to_lowercase().starts_with("http:");
        let is_allowed = self.0.iter().any(|(name, _)| *name == allow || name.ends_with("USE_EMULATOR"));
        ensure!(!is_plain || is_allowed, "{name} has no TLS; use `https://`, or set {allow}=true");
        Ok(())
    }

    /// Returns the certificate authorities that are trusted beside those of the system.
    pub(super) fn authorities(&self) -> Result<Vec<Certificate>> {
        let set = AUTHORITY_VARIABLES.iter().find_map(|name| Some((name, self.get(name)?)));
        let Some((name, value)) = set else { return Ok(Vec::new()) };
        let pem = match value.contains("-----BEGIN") {
            true => value.to_owned(),
            false => std::fs::read_to_string(value).with_context(|| format!("read the file that {name} names"))?,
        };

        // YAML indents the lines.
        let pem: String = pem.trim_start_matches('\u{feff}').lines().flat_map(|line| [line.trim(), "\n"]).collect();
        let authorities = Certificate::from_pem_bundle(pem.as_bytes()).ok().filter(|all| !all.is_empty());
        authorities.with_context(|| format!("{name} has no certificate; give a PEM file's path, or its content"))
    }
}

#[cfg(test)]
mod tests {
    use object_store::aws::AmazonS3ConfigKey;

    use super::*;

    fn read(name: &str, value: &str) -> Result<Vec<String>> {
        let variables = Variables::new([(name.to_owned(), value.to_owned())].into_iter());
        variables.authorities()?;
        let settings = variables.settings::<AmazonS3ConfigKey>("AWS_", None)?;
        Ok(settings.into_iter().map(|(_, value)| value.to_owned()).collect())
    }

    #[test]
    fn values_are_trimmed_and_empty_or_unknown_ones_are_skipped() {
        assert_eq!(read("AWS_REGION", "\u{feff} eu-west-1\r\n").unwrap(), ["eu-west-1"]);
        assert_eq!(read("AWS_ENDPOINT_URL", "HTTPS://s3.test/\n").unwrap(), ["HTTPS://s3.test/"]);
        assert!(read("AWS_ENDPOINT_URL", "\n").unwrap().is_empty() && read("AWS_PAGER", "a\nb").unwrap().is_empty());
    }

    #[test]
    fn an_unusable_value_is_refused_by_name_and_is_not_quoted() {
        for (name, value, cause) in [
            ("AWS_ENDPOINT_URL", "s3.test:9000", "scheme"),
            ("AWS_ENDPOINT_URL_S3", "\"https://s3.test\"", "scheme"),
            ("AWS_ENDPOINT", "https://s3.test:port", "valid URL"),
            ("AWS_ENDPOINT", "https://s3.test/a b", "valid URL"),
            ("AWS_ENDPOINT_URL", "http://s3.test", "AWS_ALLOW_HTTP"),
            ("AWS_ENDPOINT_URL", "https://key:secret@s3.test", "their own variables"),
            ("AWS_TIMEOUT", "300", "its unit"),
            ("AWS_SESSION_TOKEN", "first\nsecond", "one plain line"),
            ("AWS_DEFAULT_REGION", "EU West", "only letters"),
            ("AWS_ALLOW_HTTP", "'true'", "without quotes"),
            ("AWS_CA_BUNDLE", "missing.pem", "read the file"),
            ("COTERIE_STORAGE_CA", "-----BEGIN NOTHING", "no certificate"),
        ] {
            let message = format!("{:#}", read(name, value).unwrap_err());
            assert!(message.contains(name) && message.contains(cause) && !message.contains(value), "{message}");
        }
    }
}
