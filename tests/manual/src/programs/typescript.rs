//! Checks the types of the TypeScript snippets, and compiles each to an ES module.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::{install_libraries, recreate, run, sdk_root};
use crate::page::{Language, Page};

/// What precedes a snippet that creates no client.
const PRELUDE: &str = "import { Client } from \"@coterie/client\";\nawait using client = Client.fromEnv();\n";

/// The compiled TypeScript snippets of the manual.
#[derive(Debug)]
pub struct TypeScriptSnippets {
    directory: PathBuf,
}

impl TypeScriptSnippets {
    /// Builds the SDK, and compiles all snippets below `project`.
    pub fn build(project: &Path) -> Result<Self> {
        let sdk = sdk_root().join("client/typescript");
        run(&mut Command::new(sdk.join("build.sh")))?;

        let mut npm = Command::new("npm");
        npm.args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"]);
        install_libraries("typescript", &["package.json", "package-lock.json"], project, &mut npm)?;
        // The compiler is the SDK's, and so are its settings.
        fs::copy(sdk_root().join("tests/manual/typescript/tsconfig.json"), project.join("tsconfig.json"))?;

        let directory = project.join("snippets");
        recreate(&directory)?;
        // Through a link, the SDK would find its own copies of the libraries that it shares with the application.
        let package = directory.join("node_modules/@coterie/client");
        fs::create_dir_all(package.join("node_modules"))?;
        symlink(sdk.join("node_modules/protobufjs"), package.join("node_modules/protobufjs"))?;
        run(Command::new("cp").args(["-R", "dist", "package.json"]).arg(package).current_dir(&sdk))?;

        for page in Page::manual()? {
            for (name, block) in page.snippets(Language::TypeScript) {
                let prelude = if block.text.contains(" client = ") { "" } else { PRELUDE };
                fs::write(directory.join(format!("{name}.ts")), format!("{prelude}{}", block.text))?;
            }
        }
        run(Command::new(sdk.join("node_modules/.bin/tsc")).current_dir(project))?;
        Ok(Self { directory })
    }

    /// Returns the command that runs the snippet `name`.
    pub fn command(&self, name: &str) -> Vec<OsString> {
        vec!["node".into(), self.directory.join(format!("{name}.js")).into()]
    }
}
