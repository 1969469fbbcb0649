//! The identity of a data directory.

use std::path::Path;

use coterie_env::Disk;
use coterie_env::mem::MemDisk;
use coterie_store::data_dir::Error;
use coterie_store::{DataDir, Formation, Identity, KnownPeer, Voter};

use super::support::*;

fn open_data_dir(disk: &MemDisk, seed: u64) -> Result<DataDir, Error> {
    DataDir::open(&env(disk, seed), Path::new(DIR), "default", "member-1")
}

fn identity_file() -> std::path::PathBuf {
    Path::new(DIR).join("identity")
}

#[test]
fn d14_an_identity_is_created_once_and_every_start_is_counted() {
    let disk = MemDisk::new();
    let first = open_data_dir(&disk, 1).unwrap().identity();
    assert_ne!(first.node_id, 0);
    assert_eq!((first.cluster.as_str(), first.member.as_str()), ("default", "member-1"));
    assert_eq!((first.start_counter, first.formed, &first.cluster_id), (1, false, &None));
    for start in 2..5 {
        disk.crash();
        let again = open_data_dir(&disk, start).unwrap().identity();
        assert_eq!(again, Identity { start_counter: start, ..first.clone() });
    }
    let other = open_data_dir(&MemDisk::new(), 2).unwrap().identity();
    assert_ne!(other.node_id, first.node_id);
}

#[test]
fn an_update_is_durable_on_return_and_atomic_under_power_cuts() {
    for calls in 0..12 {
        let disk = MemDisk::new();
        let data_dir = open_data_dir(&disk, 1).unwrap();
        let before = data_dir.identity();
        disk.power_off_after(calls);
        let voter = Voter { member: "member-1".into(), node_id: 1, address: "localhost:5001".into() };
        let updated = data_dir.update(|identity| {
            identity.formation = Some(Formation { cluster_id: 7, voters: vec![voter] });
            identity.cluster_id = Some(7);
            identity.formed = true;
            identity.peers.insert("member-2".into(), KnownPeer { node_id: 2, start_counter: 3, run: 4 });
        });
        let after = data_dir.identity();
        assert_eq!(after != before, updated.is_ok());
        disk.crash_torn(calls);
        let found = DataDir::read(&disk, Path::new(DIR)).unwrap().unwrap();
        match updated {
            Ok(()) => assert_eq!(found, after),
            Err(_) => assert!(found == before || found.formed),
        }
    }
}

#[test]
fn a_start_on_a_full_volume_is_counted_and_removes_temporary_files() {
    let disk = MemDisk::new();
    drop(open_data_dir(&disk, 1).unwrap());
    run_process(async {
        let log = open(&disk).unwrap();
        settle().await;
        log.close().await;
    });
    let spare = Path::new(DIR).join("wal/spare.tmp");
    assert!(disk.read(&spare).is_ok());
    disk.set_capacity(0);
    for start in 2..5 {
        let data_dir = open_data_dir(&disk, start).unwrap();
        assert_eq!(data_dir.identity().start_counter, start);
        data_dir.update(|identity| identity.formed = true).unwrap();
        assert!(disk.read(&spare).is_err());
        drop(data_dir);
        disk.crash();
    }
}

#[test]
fn a_second_process_is_refused() {
    let disk = MemDisk::new();
    let held = open_data_dir(&disk, 1).unwrap();
    assert!(matches!(open_data_dir(&disk, 2).err(), Some(Error::Locked { .. })));
    drop(held);
    assert_eq!(open_data_dir(&disk, 3).unwrap().identity().start_counter, 2, "a refused start does not count");
}

#[test]
fn the_data_directory_of_another_member_or_cluster_is_refused() {
    let disk = MemDisk::new();
    drop(open_data_dir(&disk, 1).unwrap());
    for (cluster, member) in [("default", "member-2"), ("other", "member-1")] {
        let error = DataDir::open(&env(&disk, 1), Path::new(DIR), cluster, member).err().unwrap();
        assert!(matches!(error, Error::BelongsTo { .. }));
        let message = error.to_string();
        assert!(message.contains("belongs to member member-1 of cluster default"), "{message}");
        assert!(message.contains(&format!("not to member {member} of cluster {cluster}")), "{message}");
    }
}

#[test]
fn an_identity_with_both_slots_damaged_is_refused_and_never_replaced() {
    let disk = MemDisk::new();
    drop(open_data_dir(&disk, 1).unwrap());
    let file = disk.read(&identity_file()).unwrap();
    let slot = file.len() / 2;
    let len = file[..slot].iter().rposition(|byte| *byte != 0).unwrap();
    for byte in 0..len {
        let damaged = disk.fork();
        for copy in [byte, slot + byte] {
            damaged.corrupt(&identity_file(), copy as u64).unwrap();
        }
        let before = damaged.read(&identity_file()).unwrap();
        let error = open_data_dir(&damaged, 2).err().unwrap();
        assert!(matches!(error, Error::Damaged { .. } | Error::Version { .. }), "byte {byte}: {error}");
        assert!(error.to_string().contains("restore it from a copy"));
        assert_eq!(damaged.read(&identity_file()).unwrap(), before);
    }
}

#[test]
fn an_identity_of_a_newer_release_is_refused_without_the_advice_to_delete_data() {
    let disk = MemDisk::new();
    drop(open_data_dir(&disk, 1).unwrap());
    let slot = disk.read(&identity_file()).unwrap().len() as u64 / 2;
    // The version follows the eight bytes of the magic number.
    for offset in [8, slot + 8] {
        disk.open(&identity_file()).unwrap().write_at(offset, &9_u32.to_le_bytes()).unwrap();
    }
    let message = open_data_dir(&disk, 2).err().unwrap().to_string();
    assert!(message.contains("has version 9, and this release reads up to 2; run the newer release"), "{message}");
    assert!(!message.contains("empty"), "{message}");
}

#[test]
fn data_without_an_identity_is_refused() {
    let disk = MemDisk::new();
    drop(open_data_dir(&disk, 1).unwrap());
    run_process(async {
        append(&open(&disk).unwrap().partition("p"), 1..=1).await.unwrap();
    });
    disk.remove(&identity_file()).unwrap();
    let error = open_data_dir(&disk, 2).err().unwrap();
    assert!(matches!(error, Error::IdentityMissing { .. }), "{error}");
}

#[test]
#[should_panic(expected = "keeps the identity")]
fn the_node_id_cannot_be_updated() {
    let data_dir = open_data_dir(&MemDisk::new(), 1).unwrap();
    let _ = data_dir.update(|identity| identity.node_id += 1);
}

#[test]
fn an_identity_survives_a_failed_flush_and_a_power_cut_during_the_next_start() {
    for seed in 0..400 {
        let disk = MemDisk::new();
        let data_dir = open_data_dir(&disk, 1).unwrap();
        let node_id = data_dir.identity().node_id;
        // The identity spans several sectors, so a slot can tear.
        let peers = (0..100).map(|run| (format!("peer-{run}"), KnownPeer { node_id, start_counter: 1, run }));
        disk.fail_one_sync_after(seed % 2, seed);
        data_dir.update(|identity| identity.peers.extend(peers)).unwrap_err();
        drop(data_dir);
        disk.power_off_after(seed / 2 % 10);
        drop(open_data_dir(&disk, 2));
        disk.crash_torn(seed);
        assert_eq!(open_data_dir(&disk, 3).unwrap().identity().node_id, node_id, "seed {seed}");
    }
}
