//! The configuration of one sidecar: reading, validation and defaults.
//!
//! | stage | module | reports |
//! |---|---|---|
//! | text to a tree with line numbers | `tree` | syntax errors |
//! | tree to [`Builder`], key by key | `file`, `tenancy`, `keys` | unknown and duplicate keys, wrong types |
//! | [`Builder`] to [`Config`] | `rules` | every broken rule, all at once |
//! | [`Builder`] to text | `write` | the equivalent file (S114) |
//!
//! Files, the operator and local clusters all use the same [`Builder`] (D21, S82, S98), so each rule exists once.
//! Nothing here reads the environment: the caller passes in what paths depend on.

pub mod builder;
pub mod declarations;
pub mod log_level;

mod address;
mod collector;
mod defaults;
mod error;
mod file;
mod keys;
mod reader;
mod resolved;
mod rules;
mod tenancy;
#[cfg(test)]
mod tests;
mod tree;
mod warnings;
mod write;

pub use address::{Address, check_name};
pub use builder::{Builder, Timing};
pub use collector::{Collector, CollectorEndpoint};
pub use defaults::*;
pub use error::{Error, Problem};
pub use file::Overrides;
pub use keys::TABLES;
pub use resolved::{
    Application, Config, Listen, LocalMember, ManagementGroup, Member, PartitionGroup, Probe, Security,
};
pub use write::{mode_label, protocol_label};

impl Config {
    /// Reads and validates a configuration file.
    ///
    /// # Errors
    /// Every problem, with its line and key.
    pub fn from_yaml(text: &str, overrides: &Overrides) -> Result<Self, Error> {
        let text = text.trim_start_matches('\u{feff}');
        let hidden = warnings::hidden_characters(text);
        match Self::read(text, overrides) {
            Ok(mut config) => {
                config.warnings.extend(hidden);
                Ok(config)
            }
            Err(error) => Err(Error::new(hidden.chain(error.problems).collect())),
        }
    }

    fn read(text: &str, overrides: &Overrides) -> Result<Self, Error> {
        let file::ParsedFile { builder, problems, mut locations, unreadable } = file::read(text)?;
        let builder = file::apply(builder, overrides, &mut locations);
        let found = match rules::resolve(&builder) {
            Ok(config) if problems.is_empty() => return Ok(config),
            Ok(_) => Vec::new(),
            Err(found) => found,
        };
        Err(Error::new(locations.locate(problems, found, &unreadable)))
    }
}

impl Builder {
    /// Validates the configuration and resolves its defaults.
    ///
    /// # Errors
    /// Every problem, with the path of its key in the file format but no line.
    pub fn build(&self) -> Result<Config, Error> {
        rules::resolve(self).map_err(Error::new)
    }

    /// Returns the equivalent configuration file (S114), valid or not. A group or member that was declared twice
    /// appears twice, so the file is rejected like the builder.
    pub fn to_yaml(&self) -> String {
        write::to_yaml(self)
    }
}
