//! What a run has achieved, so that a later one can resume it.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result};

/// A verb and a resource.
pub(crate) type Permission = (String, String);

/// The content of the file of `--resume`.
#[derive(Clone, Default)]
pub(crate) struct Progress {
    /// The names of the scenarios that have passed.
    pub(crate) passed: BTreeSet<String>,
    /// The permissions that the operator has used in them.
    pub(crate) used: BTreeSet<Permission>,
    /// The permissions that it was denied.
    pub(crate) denied: BTreeSet<Permission>,
}

impl Progress {
    pub(crate) fn load(file: Option<&Path>) -> Result<Self> {
        let Some(file) = file.filter(|file| file.exists()) else { return Ok(Self::default()) };
        let read = || anyhow::Ok(serde_json::from_slice(&std::fs::read(file)?)?);
        let (passed, used, denied) = read().with_context(|| format!("read {}", file.display()))?;
        Ok(Self { passed, used, denied })
    }

    pub(crate) fn save(&self, file: &Path) -> Result<()> {
        let json = serde_json::to_vec(&(&self.passed, &self.used, &self.denied))?;
        std::fs::write(file, json).with_context(|| format!("write {}", file.display()))
    }
}
