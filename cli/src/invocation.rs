//! How the user calls this program: as `coterie`, by its path, or as a kubectl plugin.

use std::borrow::Cow;
use std::path::PathBuf;

/// What a user types to run the plugin.
pub const PLUGIN_COMMAND: &str = "kubectl coterie";
/// The file that kubectl runs for [`PLUGIN_COMMAND`].
const PLUGIN_FILE: &str = "kubectl-coterie";

/// Returns whether this program runs under the name of the kubectl plugin.
pub fn is_plugin() -> bool {
    std::env::args_os().next().is_some_and(|program| PathBuf::from(program).ends_with(PLUGIN_FILE))
}

/// Returns the advice for a user whose sidecar is unreachable.
pub fn unreachable_hint() -> &'static str {
    if is_plugin() {
        "this command asks one sidecar; to reach that of a pod, run `kubectl port-forward POD 7300` in another terminal"
    } else {
        "name a running sidecar with --endpoint, or start a local cluster with `coterie up`"
    }
}

/// Returns the words that run this program from a shell in any directory.
pub(crate) fn command() -> String {
    let (file, command) = if is_plugin() { (PLUGIN_FILE, PLUGIN_COMMAND) } else { ("coterie", "coterie") };
    let Ok(program) = program() else { return command.to_owned() };
    let first = search_path().into_iter().map(|directory| directory.join(file)).find(|path| path.is_file());
    if first.and_then(|path| path.canonicalize().ok()).is_some_and(|path| path == program) {
        command.to_owned()
    } else {
        quote(&program.to_string_lossy()).into_owned()
    }
}

/// Returns the path of this program, with symbolic links resolved.
pub(crate) fn program() -> std::io::Result<PathBuf> {
    std::env::current_exe()?.canonicalize()
}

/// Returns the directories of PATH.
pub(crate) fn search_path() -> Vec<PathBuf> {
    std::env::var_os("PATH").map(|path| std::env::split_paths(&path).collect()).unwrap_or_default()
}

/// Quotes a word for a shell, if it needs that.
pub(crate) fn quote(word: &str) -> Cow<'_, str> {
    if word.chars().all(|c| c.is_alphanumeric() || "/._-+:@,".contains(c)) {
        word.into()
    } else {
        format!("'{}'", word.replace('\'', r"'\''")).into()
    }
}
