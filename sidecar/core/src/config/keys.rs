//! The keys of the configuration file, and suggestions for misspelled ones.

/// The tables of the configuration file: the path of each (`<name>` stands for any name) and its keys. The reader
/// rejects every other key, and `docs/reference/configuration.md` documents each of these.
pub const TABLES: &[(&str, &[&str])] = &[
    (
        "",
        &[
            "cluster",
            "management-group",
            "partition-groups",
            "profiles",
            "profile-partitions",
            "default-partition-group",
            "claims-without-majority",
            "data-directory",
            "api",
            "health",
            "peer",
            "security",
            "timing",
            "session-timeout-ms",
            "application",
        ],
    ),
    ("cluster", &["name", "local-member", "members"]),
    ("cluster.local-member", &["name", "zone"]),
    ("cluster.members.<name>", &["type", "address", "zone", "initial", "dedicated"]),
    ("management-group", &["type", "name", "partitions", "members"]),
    (
        "partition-groups.<name>",
        &["type", "partitions", "members", "backups", "min-in-sync", "replication", "clients", "quota"],
    ),
    ("partition-groups.<name>.clients[]", &["namespace", "service-accounts", "access", "default"]),
    ("partition-groups.<name>.quota", &["memory", "names", "client-sidecars"]),
    ("api", &["port", "socket", "address", "allowed-hosts", "allowed-origins"]),
    ("health", &["address", "port"]),
    ("peer", &["bind"]),
    ("security", &["ca", "certificate", "key", "plaintext", "issuer"]),
    ("security.issuer", &["address", "ca", "token", "namespace"]),
    ("application", &["group", "partition-group", "probe", "interval-ms", "failures", "metadata"]),
    ("application.probe", &["http", "tcp", "socket"]),
];

/// Returns the keys of the table with this path in [`TABLES`].
pub(super) fn table_keys(pattern: &str) -> &'static [&'static str] {
    TABLES.iter().find(|(path, _)| *path == pattern).expect("the reader asks for tables of this list only").1
}

/// Returns the word in `known` that `word` is probably a misspelling of.
pub(super) fn nearest<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    let word = word.to_ascii_lowercase().replace(['_', ' '], "-");
    let limit = (word.chars().count() / 3).max(1);
    known
        .iter()
        .map(|candidate| (strsim::levenshtein(&word, candidate), *candidate))
        .filter(|(distance, _)| *distance <= limit)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// Returns the fix for an unknown `word`: the nearest of `known`, or a list of all.
pub(super) fn suggest(word: &str, known: &[&str]) -> String {
    match nearest(word, known) {
        Some(meant) => format!("did you mean `{meant}`?"),
        None => format!("use {}", choice(known)),
    }
}

/// Formats "`a`", "`a` or `b`", "`a`, `b` or `c`".
pub(super) fn choice(words: &[&str]) -> String {
    let quoted: Vec<String> = words.iter().map(|word| format!("`{word}`")).collect();
    match quoted.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, rest)) => format!("{} or {last}", rest.join(", ")),
        None => String::new(),
    }
}
