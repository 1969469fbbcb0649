//! Markdown pages: their prose, fenced blocks and markers. `build.rs` includes this file, so it uses only `std`.

use std::path::{Path, PathBuf};
use std::{fs, io, mem};

/// The pages of the manual outside docs/.
pub const READMES: [&str; 4] =
    ["README.md", "client/java/README.md", "client/rust/README.md", "client/typescript/README.md"];

/// Returns the root of the repository.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns the tree whose pages are read.
pub fn manual_root() -> PathBuf {
    option_env!("COTERIE_MANUAL").map_or_else(root, PathBuf::from)
}

/// A language whose blocks can be run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// `console`, `sh`, `bash` or `shell`.
    Shell,
    /// `rust`.
    Rust,
    /// `go`.
    Go,
    /// `python`.
    Python,
    /// `java`.
    Java,
    /// `ts`.
    TypeScript,
}

/// A Markdown file.
#[derive(Debug)]
pub struct Page {
    /// The path from the root of the repository.
    pub path: String,
    /// The text, with empty lines in place of blocks and markers.
    pub prose: String,
    /// The fenced blocks.
    pub blocks: Vec<Block>,
}

/// A fenced block.
#[derive(Debug)]
pub struct Block {
    /// The line of its opening fence.
    pub line: usize,
    /// The first word after the opening fence.
    pub info: String,
    /// The lines between the fences.
    pub text: String,
    /// The names and values of the markers since the previous block.
    pub markers: Vec<(String, String)>,
}

const MARKERS: &[&str] = &[
    "run",
    "mixed",
    "tested-by",
    "page-tested-by",
    "copy-of",
    "varies",
    "terminal",
    "eventually",
    "exit",
    "file",
    "prints",
    "span",
];

impl Page {
    /// Reads every Markdown file of the repository.
    pub fn all() -> io::Result<Vec<Self>> {
        let mut paths = Vec::new();
        find_markdown("", &mut paths)?;
        paths.sort();
        paths.iter().map(|path| Self::read(path)).collect()
    }

    /// Reads the pages of the manual.
    pub fn manual() -> io::Result<Vec<Self>> {
        let mut paths = READMES.map(str::to_owned).to_vec();
        find_markdown("docs/", &mut paths)?;
        paths.sort();
        paths.iter().filter(|path| !path.starts_with("docs/design/")).map(|path| Self::read(path)).collect()
    }

    /// Reads the page at `path` from the root of the repository.
    pub fn read(path: &str) -> io::Result<Self> {
        Ok(Self::parse(path, &fs::read_to_string(manual_root().join(path))?))
    }

    /// Splits `source` into prose and blocks.
    pub fn parse(path: &str, source: &str) -> Self {
        let (mut prose, mut blocks, mut markers) = (String::new(), Vec::new(), Vec::new());
        let mut lines = source.lines().zip(1..);
        while let Some((text, line)) = lines.next() {
            if let Some((indent, info)) = text.split_once("```").filter(|(indent, _)| indent.trim().is_empty()) {
                let body = lines.by_ref().map(|(text, _)| text).take_while(|text| text.trim() != "```");
                let text: String =
                    body.map(|text| format!("{}\n", text.strip_prefix(indent).unwrap_or(text))).collect();
                prose += &"\n".repeat(text.lines().count() + 1);
                let info = info.split_whitespace().next().unwrap_or_default().to_owned();
                blocks.push(Block { line, info, text, markers: mem::take(&mut markers) });
            } else if let Some(found) = parse_markers(text) {
                markers.extend(found);
            } else {
                prose += text;
            }
            prose.push('\n');
        }
        Self { path: path.to_owned(), prose, blocks }
    }

    /// Returns the value of a marker that applies to the whole page.
    pub fn marker(&self, name: &str) -> Option<&str> {
        self.blocks.iter().find_map(|block| block.marker(name))
    }

    /// Returns the blocks that this crate runs for `language`, in order. Files belong to the shell.
    pub fn steps(&self, language: Language) -> impl Iterator<Item = &Block> {
        let is_run = self.marker("run").is_some();
        self.blocks.iter().filter(move |block| {
            let runs_as = if block.marker("file").is_some() { Some(Language::Shell) } else { block.language() };
            is_run && runs_as == Some(language) && block.marker("tested-by").or(block.marker("copy-of")).is_none()
        })
    }

    /// Returns the steps of `language`, each with an identifier that is unique in the manual.
    pub fn snippets(&self, language: Language) -> impl Iterator<Item = (String, &Block)> {
        self.steps(language).map(|block| (self.snippet_name(block), block))
    }

    /// Returns the identifier of one of this page's snippets.
    pub fn snippet_name(&self, block: &Block) -> String {
        format!("{}_line_{}", self.identifier(), block.line)
    }

    /// Returns the path as an identifier: `docs_guides_locks`.
    pub fn identifier(&self) -> String {
        self.path.trim_end_matches(".md").to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_")
    }
}

impl Block {
    /// Returns the block's language, if that can be run.
    pub fn language(&self) -> Option<Language> {
        match self.info.as_str() {
            "console" | "sh" | "bash" | "shell" => Some(Language::Shell),
            "rust" => Some(Language::Rust),
            "go" => Some(Language::Go),
            "python" => Some(Language::Python),
            "java" => Some(Language::Java),
            "ts" => Some(Language::TypeScript),
            _ => None,
        }
    }

    /// Returns the value of the first marker `name`; empty if the marker takes none.
    pub fn marker(&self, name: &str) -> Option<&str> {
        self.markers.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str())
    }

    /// Returns the values of all markers `name`.
    pub fn marker_values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.markers.iter().filter(move |(found, _)| found == name).map(|(_, value)| value.as_str())
    }
}

/// Parses `<!-- name: value; name -->`. Returns `None` for any other line, and for an ordinary comment.
fn parse_markers(line: &str) -> Option<Vec<(String, String)>> {
    let comment = line.trim().strip_prefix("<!--")?.strip_suffix("-->")?;
    let parse = |marker: &str| {
        let (name, value) = marker.split_once(':').unwrap_or((marker, ""));
        MARKERS.contains(&name.trim()).then(|| (name.trim().to_owned(), value.trim().to_owned()))
    };
    comment.split(';').map(parse).collect()
}

/// Adds the Markdown files below `directory`, which is empty or ends with a slash.
fn find_markdown(directory: &str, paths: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(manual_root().join(directory))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // Build output, virtual environments and tool caches hold the pages of other projects.
        let is_foreign = name.starts_with('.')
            || matches!(&*name, "target" | "node_modules")
            || entry.path().join("pyvenv.cfg").exists();
        if entry.file_type()?.is_dir() && !is_foreign {
            find_markdown(&format!("{directory}{name}/"), paths)?;
        } else if name.ends_with(".md") {
            paths.push(format!("{directory}{name}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_applies_to_the_next_block_only() {
        let source =
            "<!-- run -->\n<!-- terminal: a; eventually -->\n\n```console\n$ a\n```\n```console\n$ b\n```\nend\n";
        let page = Page::parse("page.md", source);
        assert_eq!(page.blocks[0].marker("terminal"), Some("a"));
        assert_eq!(page.blocks[0].marker("eventually"), Some(""));
        assert_eq!((page.blocks[1].line, page.blocks[1].marker("terminal")), (7, None));
        assert_eq!(page.steps(Language::Shell).count(), 2);
        assert_eq!(page.prose.lines().position(|line| line == "end"), Some(9));
    }

    #[test]
    fn a_block_is_run_only_on_a_marked_page_and_without_another_test() {
        for source in ["```sh\na\n```\n", "<!-- run; tested-by: Makefile -->\n```sh\na\n```\n"] {
            assert_eq!(Page::parse("page.md", source).steps(Language::Shell).count(), 0);
        }
    }
}
