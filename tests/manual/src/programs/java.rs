//! Compiles the Java snippets, each in a package of its own.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use super::{install_libraries, recreate, run, sdk_root};
use crate::page::{Language, Page};

/// What a snippet may use without importing it.
const IMPORTS: &str =
    "import dev.coterie.*;\nimport java.time.*;\nimport java.util.*;\nimport java.util.concurrent.*;\n";
/// These processes end before an optimizing compiler or a concurrent collector pays off.
const JVM_OPTIONS: [&str; 3] = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"];

/// The compiled Java snippets of the manual.
#[derive(Debug)]
pub struct JavaSnippets {
    directory: PathBuf,
}

impl JavaSnippets {
    /// Builds the SDK, and compiles all snippets below `project`.
    pub fn build(project: &Path) -> Result<Self> {
        run(&mut Command::new(sdk_root().join("client/java/build.sh")))?;

        let mut maven = Command::new("mvn");
        maven.args(["--batch-mode", "--quiet", "dependency:copy-dependencies"]);
        maven.env("MAVEN_OPTS", JVM_OPTIONS.join(" "));
        install_libraries("java", &["pom.xml"], project, &mut maven)?;

        let snippets = Self { directory: project.join("snippets") };
        recreate(&snippets.directory)?;
        let mut javac = Command::new("javac");
        javac.args(JVM_OPTIONS.map(|option| format!("-J{option}")));
        javac.args(["-encoding", "UTF-8", "-Xlint:deprecation,unchecked", "-Werror", "-cp", &snippets.class_path()]);
        for page in Page::manual()? {
            for (name, block) in page.snippets(Language::Java) {
                javac.arg(snippets.write(&name, &block.text)?);
            }
        }
        run(&mut javac)?;
        Ok(snippets)
    }

    /// Returns the command that runs the snippet `name`.
    pub fn command(&self, name: &str) -> Vec<OsString> {
        let main_class = format!("@{}/{name}/main-class", self.directory.display());
        let class_path = self.class_path();
        ["java"].into_iter().chain(JVM_OPTIONS).chain(["-cp", &class_path, &main_class]).map(OsString::from).collect()
    }

    fn class_path(&self) -> String {
        let sdk = sdk_root().join("target/java/coterie-client.jar");
        format!("{0}:{1}:{0}/../target/dependency/*", self.directory.display(), sdk.display())
    }

    /// Writes the package of a snippet, and returns the path of its source.
    fn write(&self, name: &str, snippet: &str) -> Result<PathBuf> {
        let source = with_main(snippet);
        let mut words = source.split_whitespace().skip_while(|word| *word != "public");
        let class = words.find(|word| word.starts_with(char::is_uppercase));
        let class = class.with_context(|| format!("{name} has no public class"))?;

        let package = self.directory.join(name);
        let path = package.join(format!("{class}.java"));
        fs::create_dir(&package)?;
        fs::write(package.join("main-class"), format!("{name}.{class}"))?;
        fs::write(&path, format!("package {name};\n{source}"))?;
        Ok(path)
    }
}

fn with_main(snippet: &str) -> String {
    if snippet.contains("static void main(") {
        return snippet.to_owned();
    }
    let (imports, body): (String, String) = snippet.split_inclusive('\n').partition(|line| line.starts_with("import "));
    format!(
        "{IMPORTS}{imports}public class Main {{\npublic static void main(String[] args) throws Exception {{\n\
         try (Coterie client = Coterie.fromEnvironment()) {{\n{body}}}\n}}\n}}\n"
    )
}
