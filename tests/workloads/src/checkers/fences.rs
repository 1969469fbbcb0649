//! A fenced write is rejected once the holder of a higher term or token has written (S39, D19).

use std::collections::BTreeMap;

use anyhow::{Result, bail};

/// An acknowledged write that carried a fence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fenced {
    /// The group, shard or sequence that issued the token.
    pub source: String,
    /// The term or token.
    pub token: u64,
    /// The revision of the write. All go to one map.
    pub revision: u64,
}

/// Checks all fenced writes.
///
/// # Errors
/// A write with a lower token that follows one with a higher token.
pub fn check(writes: &[Fenced]) -> Result<()> {
    let mut in_order: Vec<&Fenced> = writes.iter().collect();
    in_order.sort_by_key(|write| write.revision);
    let mut latest: BTreeMap<&str, u64> = BTreeMap::new();
    for Fenced { source, token, revision } in in_order {
        let latest = latest.entry(source).or_default();
        if token < latest {
            bail!("{source}: the holder of token {token} wrote after that of token {latest}, at {revision}");
        }
        *latest = *token;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_leader_that_writes_after_the_next_one_is_found() {
        let write = |source: &str, token, revision| Fenced { source: source.to_owned(), token, revision };
        let right = [write("g", 2, 30), write("g", 1, 10), write("g", 1, 20), write("h", 1, 40)];
        check(&right).expect("each group has terms of its own");
        let error =
            check(&[&right[..], &[write("g", 1, 31)]].concat()).expect_err("the history is invalid").to_string();
        assert!(error.contains("token 1 wrote after that of token 2"), "{error}");
    }
}
