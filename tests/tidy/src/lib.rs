//! Checks of the source tree. They are ordinary tests, so `cargo test` reports a broken rule.
//!
//! | module | rule |
//! |---|---|
//! | `arrows` | which package may depend on which; the cores use no runtime |
//! | `makefile` | some target runs each test binary; all targets share one build |
//! | `modules` | no import circles within a crate; the sidecar's layers import downwards |
//! | `sources` | files stay short; no unfinished code; no test sleeps; no path of a developer's machine |
//! | `storage` | a member can work on the smallest volume that a Cluster may request |

#[cfg(test)]
mod arrows;
#[cfg(test)]
mod imports;
#[cfg(test)]
mod makefile;
#[cfg(test)]
mod modules;
#[cfg(test)]
mod sources;
#[cfg(test)]
mod storage;

use std::path::{Path, PathBuf};

/// Directories of build output, generated code and downloads.
const IGNORED: &[&str] = &["target", "generated", "node_modules", ".git"];

/// Returns the root of the repository.
pub fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(2).expect("this crate lies two levels below the root").to_owned()
}

/// Runs cargo in the repository, and returns its output.
#[cfg(test)]
fn cargo(arguments: &str) -> String {
    let mut cargo = std::process::Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    let output = cargo.args(arguments.split_whitespace()).current_dir(root()).output().expect("run cargo");
    assert!(output.status.success(), "cargo {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("cargo prints UTF-8")
}

#[cfg(test)]
fn metadata() -> serde_json::Value {
    serde_json::from_str(&cargo("metadata --format-version 1 --no-deps --offline")).expect("cargo metadata prints JSON")
}

/// A text file of the repository.
#[derive(Debug)]
pub struct Source {
    /// Relative to the root, with `/`.
    pub path: String,
    /// The content.
    pub text: String,
}

impl Source {
    /// Returns whether it is Rust.
    pub fn is_rust(&self) -> bool {
        self.path.ends_with(".rs")
    }

    /// Returns whether it is only built for tests: below a directory `tests`, or a file `tests.rs`.
    pub fn is_test(&self) -> bool {
        self.path.split('/').any(|part| part == "tests" || part == "tests.rs")
    }

    /// Returns the lines with their numbers, from 1.
    pub fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        self.text.lines().enumerate().map(|(i, line)| (i + 1, line))
    }
}

/// Reads every text file of the repository, by path. Files that are not UTF-8 are left out.
///
/// # Panics
/// If a directory cannot be read.
pub fn sources() -> Vec<Source> {
    let root = root();
    let mut found = Vec::new();
    let mut open = vec![root.clone()];
    while let Some(directory) = open.pop() {
        let entries =
            std::fs::read_dir(&directory).unwrap_or_else(|error| panic!("read {}: {error}", directory.display()));
        for entry in entries {
            let path = entry.expect("read a directory's entry").path();
            let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
            if path.is_symlink() || IGNORED.contains(&name.as_str()) {
                continue;
            } else if path.is_dir() {
                open.push(path);
            } else if let Ok(text) = std::fs::read_to_string(&path) {
                let path =
                    path.strip_prefix(&root).expect("it was found below the root").to_string_lossy().into_owned();
                found.push(Source { path, text });
            }
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    assert!(found.iter().any(|source| source.path == "Cargo.toml"), "{} is not the repository", root.display());
    found
}
