//! A snapshot file: `coterie_store::Snapshots`.
//!
//! ```text
//! flags u8 | the file        flags: 1 repairs all checksums
//! ```
#![cfg_attr(fuzzing, no_main)]

use std::path::Path;

use coterie_env::Disk as _;
use coterie_fuzz::{DIR, Input, checksums, disk_with_files, inert_env};
use coterie_store::Snapshots;
use coterie_store::snapshots::{Chunk, ChunkOffset};

const FILE: &str = "snap/p.snap";

coterie_fuzz::fuzz_target!(init: coterie_fuzz::seeds(seeds), |bytes: &[u8]| {
    let mut input = Input(bytes);
    let repair = input.byte() & 1 == 1;
    let mut file = input.0.to_vec();
    if repair {
        checksums::repair_snapshot(&mut file);
    }
    let disk = disk_with_files(&[(FILE, &file)]);
    let snapshots = Snapshots::new(&inert_env(&disk), Path::new(DIR)).expect("the folder is there");
    let Ok(Some(stored)) = snapshots.open("p") else { return };
    let chunks = stored.chunks(ChunkOffset::default());
    let Ok(chunks) = chunks.collect::<Result<Vec<Chunk>, _>>() else { return };
    // Every byte counts: an accepted file equals the file that the writer produces for the same content.
    let again = write(&stored.label().meta, chunks);
    assert!(again == file, "an accepted file differs from its rewritten form");
});

fn write(meta: &[u8], chunks: Vec<Chunk>) -> Vec<u8> {
    let disk = disk_with_files(&[]);
    let snapshots = Snapshots::new(&inert_env(&disk), Path::new(DIR)).expect("make a folder in memory");
    let mut draft = snapshots.create_draft("p", meta).expect("write in memory");
    for chunk in &chunks {
        draft.push(chunk).expect("it was read as whole");
    }
    draft.finish().expect("write in memory").publish().expect("rename in memory");
    disk.read(&Path::new(DIR).join(FILE)).expect("the file exists")
}

fn seeds() -> Vec<Vec<u8>> {
    let chunks = |count: u64| (0..count).map(|number| Chunk::new(number, vec![7; 30 * number as usize])).collect();
    let files = [write(b"", Vec::new()), write(b"meta", chunks(1)), write(b"meta data", chunks(4))];
    files.iter().flat_map(|file| [[&[0], &file[..]].concat(), [&[1], &file[..]].concat()]).collect()
}
