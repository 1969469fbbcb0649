//! Turns the snippets of the manual into programs. `build.rs` does that for Rust.

mod java;
mod typescript;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use anyhow::{Context as _, Result, ensure};

pub use self::java::JavaSnippets;
pub use self::typescript::TypeScriptSnippets;
use crate::page::{Language, Page, manual_root, root};

/// The packages that a Go snippet may use without importing them.
const GO_PACKAGES: [&str; 7] = ["errors", "fmt", "log", "os/signal", "strconv", "syscall", "time"];

const GO_MAIN: &str = r#"package main

import (
	"context"
	"log"
	"os"

	coterie "coterie.dev/client/go"
)

var snippets = map[string]func(){}

func withClient(body func(context.Context, *coterie.Client) error) func() {
	return func() {
		client, err := coterie.FromEnv()
		if err != nil {
			log.Fatal(err)
		}
		defer client.Close()
		if err := body(context.Background(), client); err != nil {
			log.Fatal(err)
		}
	}
}

func main() { snippets[os.Args[1]]() }
"#;

/// Returns the tree whose SDKs the snippets use.
fn sdk_root() -> PathBuf {
    env::var_os("COTERIE_MANUAL_SDKS").map_or_else(root, PathBuf::from)
}

/// Builds all Go snippets into one program in `directory`, and returns its path. It takes a snippet's name as its argument.
pub fn build_go(directory: &Path) -> Result<PathBuf> {
    recreate(directory)?;
    fs::write(directory.join("main.go"), GO_MAIN)?;
    for page in Page::manual()? {
        for (name, block) in page.snippets(Language::Go) {
            fs::write(directory.join(format!("{name}.go")), go_file(&name, &block.text))?;
        }
    }
    // The same commands as in docs/install.md.
    let replace = format!("coterie.dev/client/go={}", sdk_root().join("client/go").canonicalize()?.display());
    for arguments in [
        &["mod", "init", "snippets"][..],
        &["mod", "edit", "-require", "coterie.dev/client/go@v0.0.0", "-replace", &replace],
        &["mod", "tidy"],
        &["vet", "."],
        &["build", "-buildvcs=false", "."],
    ] {
        run(Command::new("go").args(arguments).current_dir(directory))?;
    }
    Ok(directory.join("snippets"))
}

fn go_file(name: &str, snippet: &str) -> String {
    let register = |function: &str| format!("func init() {{ snippets[{name:?}] = {function} }}\n");
    if snippet.starts_with("package main") {
        return snippet.replace("func main()", &format!("func {name}()")) + &register(name);
    }
    let is_used = |path: &&str| snippet.contains(&format!("{}.", path.rsplit('/').next().unwrap_or(path)));
    let used = GO_PACKAGES.into_iter().filter(is_used);
    let imports: String = used.map(|package| format!("import {package:?}\n")).collect();
    let returns = snippet.lines().any(|line| line.starts_with("return "));
    format!(
        "package main\nimport \"context\"\nimport coterie \"coterie.dev/client/go\"\n{imports}\
         func {name}(ctx context.Context, client *coterie.Client) error {{\n{snippet}{}}}\n{}",
        if returns { "" } else { "return nil\n" },
        register(&format!("withClient({name})")),
    )
}

/// Writes each Python snippet to `directory` as `NAME.py`, and returns the path of an interpreter that has the SDK.
pub fn build_python(directory: &Path) -> Result<PathBuf> {
    recreate(directory)?;
    for page in Page::manual()? {
        for (name, block) in page.snippets(Language::Python) {
            fs::write(directory.join(format!("{name}.py")), python_file(&block.text))?;
        }
    }
    // The SDK's test script creates the virtual environment. With this argument it runs no test.
    run(Command::new(sdk_root().join("client/python/test.sh")).arg("--version"))?;
    Ok(sdk_root().join("target/python/venv/bin/python"))
}

/// Returns the command that runs the snippet `name`, after [`build_python`] has returned `python` for `directory`.
pub fn python_command(python: &Path, directory: &str, name: &str) -> Vec<OsString> {
    // Cached bytecode halves the start of a snippet. The SDK's test script keeps it here too, outside the sources.
    let cache = format!("-Xpycache_prefix={}", root().join("target/python/pycache").display());
    // -u: an open terminal shows each line at once.
    vec![python.into(), "-u".into(), cache.into(), format!("{directory}/{name}.py").into()]
}

fn python_file(snippet: &str) -> String {
    if snippet.contains("asyncio.run(") || snippet.contains("Client.from_env(") {
        return snippet.to_owned();
    }
    let body: String = snippet.lines().map(|line| format!("        {line}\n")).collect();
    format!(
        "import asyncio\nimport coterie\nasync def main():\n    async with coterie.Client.from_env() as client:\n\
         {body}asyncio.run(main())\n"
    )
}

/// Copies the `manifests` of `language` to `project` and runs `install` there, unless that was done for the same ones.
fn install_libraries(language: &str, manifests: &[&str], project: &Path, install: &mut Command) -> Result<()> {
    let source = manual_root().join("tests/manual").join(language);
    let wanted = manifests.iter().map(|name| fs::read_to_string(source.join(name))).collect::<io::Result<String>>()?;
    let stamp = project.join("installed");
    if fs::read_to_string(&stamp).is_ok_and(|installed| installed == wanted) {
        return Ok(());
    }

    recreate(project)?;
    for name in manifests {
        fs::copy(source.join(name), project.join(name))?;
    }
    run(install.current_dir(project))?;
    Ok(fs::write(stamp, wanted)?)
}

fn recreate(directory: &Path) -> io::Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    fs::create_dir_all(directory)
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("start {command:?}"))?;
    // Maven and tsc report errors on standard output.
    let printed = [output.stdout, output.stderr].concat();
    ensure!(output.status.success(), "{command:?} failed:\n{}", String::from_utf8_lossy(&printed));
    Ok(())
}
