//! Runs the commands of a page of the manual.
//!
//! Scenarios run a page's `sh` blocks as they are written, found by the heading above them. A block that another
//! test runs is marked `console` or `bash`.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::context::Context;
use crate::environment::repository;
use crate::process;

/// The `sh` blocks of a page.
pub(crate) struct Page {
    path: &'static str,
    /// Each block's heading and commands, in the page's order.
    blocks: Vec<(String, String)>,
}

impl Page {
    /// Reads the page at `path`, relative to the repository.
    pub(crate) fn read(path: &'static str) -> Result<Self> {
        let text = std::fs::read_to_string(repository()?.join(path)).with_context(|| format!("read {path}"))?;
        let (mut blocks, mut heading, mut lines) = (Vec::new(), "", text.lines());
        while let Some(line) = lines.next() {
            if let Some(title) = line.strip_prefix("## ").or_else(|| line.strip_prefix("### ")) {
                heading = title;
            } else if let Some(language) = line.strip_prefix("```") {
                let body: Vec<_> = lines.by_ref().take_while(|line| *line != "```").collect();
                if language == "sh" {
                    blocks.push((heading.to_owned(), body.join("\n") + "\n"));
                }
            }
        }
        Ok(Self { path, blocks })
    }

    /// Returns the commands below `heading` as one script.
    pub(crate) fn script(&self, heading: &str) -> Result<String> {
        let script: String =
            self.blocks.iter().filter(|(title, _)| title == heading).map(|(_, body)| body.as_str()).collect();
        ensure!(!script.is_empty(), "{} has no sh block below `{heading}`", self.path);
        Ok(script)
    }

    /// Returns a shell that runs the commands below `heading` in the repository's root and the scenario's namespace.
    /// `$REPOSITORY` and `$TAG` name the image under test, and `$NAMESPACE` the namespace.
    pub(crate) fn shell(&self, context: &Context<'_>, heading: &str) -> Result<Command> {
        let script = format!("set -o pipefail\n{}", self.script(heading)?);
        let (image, tag) = context.installation.image().rsplit_once(':').context("the image has no tag")?;
        let mut shell = context.environment.shell(context.kube.namespace(), &script);
        shell.current_dir(repository()?).envs([
            ("REPOSITORY", image),
            ("TAG", tag),
            ("NAMESPACE", context.kube.namespace()),
        ]);
        Ok(shell)
    }

    /// Runs the commands below `heading`, and returns their standard output.
    pub(crate) fn run(&self, context: &Context<'_>, heading: &str) -> Result<String> {
        let step = format!("{}: {heading}", self.path);
        context.step(&step);
        process::run(&mut self.shell(context, heading)?, None).context(step)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const PAGES: [&str; 18] = [
        "docs/quickstart-kubernetes.md",
        "docs/operations/backup-and-recovery.md",
        "docs/operations/capacity.md",
        "docs/operations/hibernation.md",
        "docs/operations/kubectl-plugin.md",
        "docs/operations/maintenance-windows.md",
        "docs/operations/migrating.md",
        "docs/operations/losses.md",
        "docs/operations/monitoring.md",
        "docs/operations/production.md",
        "docs/operations/scaling.md",
        "docs/operations/security.md",
        "docs/operations/tenants.md",
        "docs/operations/troubleshooting.md",
        "docs/operations/uninstall.md",
        "docs/operations/upgrade.md",
        "docs/operations/workloads.md",
        "docs/reference/backup-and-recovery.md",
    ];

    #[test]
    fn every_sh_block_is_valid_bash_and_named_by_a_scenario() -> Result<()> {
        let operations = std::fs::read_dir(repository()?.join("docs/operations"))?.count();
        let listed = PAGES.iter().filter(|path| path.starts_with("docs/operations/")).count();
        assert_eq!(operations, listed, "PAGES must list every page of docs/operations");
        let mut scenarios = std::fs::read_to_string(repository()?.join("tests/e2e/kind.sh"))?;
        read_sources(&repository()?.join("tests/e2e/src/scenarios"), &mut scenarios)?;
        for path in PAGES {
            for (heading, body) in Page::read(path)?.blocks {
                let is_named = [path, &heading].iter().all(|name| scenarios.contains(&format!("\"{name}\"")));
                assert!(is_named, "no scenario runs `{heading}` of {path}");
                process::run(Command::new("bash").arg("-n"), Some(&body)).context(heading)?;
            }
        }
        Ok(())
    }

    #[test]
    fn the_quick_start_shows_the_files_that_it_applies() -> Result<()> {
        let root = repository()?;
        let page = std::fs::read_to_string(root.join("docs/quickstart-kubernetes.md"))?;
        for path in ["manifests/quickstart-cluster.yaml", "manifests/quickstart-deployment.yaml", "python/leader.py"] {
            let file = std::fs::read_to_string(root.join("examples").join(path))?;
            let body: String = file.split_inclusive('\n').skip_while(|line| line.starts_with('#')).collect();
            assert!(page.contains(&format!("\n{body}```")), "the page differs from examples/{path}");
        }
        Ok(())
    }

    /// Appends the Rust sources below `directory`, without tests and build output.
    fn read_sources(directory: &Path, sources: &mut String) -> Result<()> {
        for entry in std::fs::read_dir(directory)? {
            let path = entry?.path();
            if path.is_dir() && !path.ends_with("tests") && !path.ends_with("target") {
                read_sources(&path, sources)?;
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                sources.push_str(&std::fs::read_to_string(path)?);
            }
        }
        Ok(())
    }

    #[test]
    fn every_log_line_of_the_troubleshooting_page_is_logged_at_its_level() -> Result<()> {
        let (root, mut sources) = (repository()?, String::new());
        read_sources(&root.join("sidecar"), &mut sources)?;
        read_sources(&root.join("operator"), &mut sources)?;
        let page = std::fs::read_to_string(root.join("docs/operations/troubleshooting.md"))?;
        let (_, tables) = page.split_once("\n## Log lines\n").context("the page has no log lines")?;
        let rows: Vec<_> = tables.lines().filter_map(|row| row.strip_prefix("| `")?.split_once("` | ")).collect();
        assert!(!rows.is_empty(), "the tables have no rows");
        let is_logged = |message: &str, cells: &str| {
            let mut calls = sources.split(if cells.starts_with("ERROR") { "error!(" } else { "warn!(" }).skip(1);
            calls.any(|call| call.split(";\n").next().is_some_and(|call| call.contains(&format!("\"{message}"))))
        };
        let missing: Vec<_> = rows.iter().filter(|row| !is_logged(row.0, row.1)).map(|row| row.0).collect();
        assert!(missing.is_empty(), "the sources do not log {missing:#?}");
        Ok(())
    }
}
