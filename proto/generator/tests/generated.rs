//! Compares `proto/src/generated` and the SDKs' tables of methods with the output of the build script. `UPDATE=1` rewrites the files.

use std::fs;
use std::path::Path;

#[test]
fn the_committed_code_matches_the_proto_files() {
    let (out, repository) = (Path::new(env!("OUT_DIR")), Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
    compare(&out.join("proto"), &repository.join("proto/src/generated"));
    compare(&out.join("client"), &repository.join("client"));
}

fn compare(generated: &Path, committed: &Path) {
    if generated.is_dir() {
        for entry in fs::read_dir(generated).expect("list the generated files") {
            let name = entry.expect("list the generated files").file_name();
            compare(&generated.join(&name), &committed.join(&name));
        }
        return;
    }

    let expected = fs::read(generated).expect("read a generated file");
    if fs::read(committed).ok().as_ref() != Some(&expected) {
        assert!(std::env::var_os("UPDATE").is_some(), "{} is stale: run `make generate`", committed.display());
        fs::write(committed, expected).expect("write a generated file");
    }
}
