//! The segment files of the log.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use coterie_env::{Disk, File, Random};

use super::format::{self, ENTRY_HEADER_BYTES, SECTOR_BYTES, SegmentHeader};
use crate::limits;

/// One segment. It stays readable through its open handle even after its file is removed.
pub(super) struct Segment {
    pub(super) seq: u32,
    pub(super) salt: u32,
    /// The length of the file, which was filled completely before it was used.
    pub(super) len: u64,
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn File>,
}

/// The position of an entry's header, and the length of its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) segment: u32,
    pub(super) offset: u32,
    pub(super) len: u32,
}

impl Location {
    /// Returns the size of the entry with its header.
    pub(super) fn footprint(&self) -> u64 {
        ENTRY_HEADER_BYTES as u64 + u64::from(self.len)
    }

    /// Returns whether `next` directly follows this entry in the same segment.
    pub(super) fn is_followed_by(&self, next: &Location) -> bool {
        self.segment == next.segment && u64::from(self.offset) + self.footprint() == u64::from(next.offset)
    }
}

impl Segment {
    /// Reads adjacent entries with one read, and verifies each.
    pub(super) fn read_run(&self, run: &[(u64, Location)]) -> io::Result<Vec<(u64, Bytes)>> {
        let Some((_, first)) = run.first() else { return Ok(Vec::new()) };
        let total: u64 = run.iter().map(|(_, location)| location.footprint()).sum();
        let mut raw = vec![0; usize::try_from(total).expect("a run is far below 4 GiB")];
        self.file.read_at(u64::from(first.offset), &mut raw)?;
        let mut raw = Bytes::from(raw);
        let mut entries = Vec::with_capacity(run.len());
        for (index, location) in run {
            let footprint = usize::try_from(location.footprint()).expect("it is part of the run");
            let entry = raw.split_to(footprint);
            let content = format::entry_content(&entry, *index, self.salt).ok_or_else(|| {
                let message = format!("{} is damaged: entry {index} at byte {}", self.path.display(), location.offset);
                io::Error::new(io::ErrorKind::InvalidData, message)
            })?;
            entries.push((*index, content));
        }
        Ok(entries)
    }
}

/// Fills this range with zeros, without a flush.
pub(super) fn write_zeros(file: &dyn File, range: Range<u64>) -> io::Result<()> {
    static ZEROS: [u8; 64 << 10] = [0; 64 << 10];
    let mut at = range.start;
    while at < range.end {
        let step = usize::try_from(range.end - at).unwrap_or(usize::MAX).min(ZEROS.len());
        file.write_at(at, &ZEROS[..step])?;
        at += step as u64;
    }
    Ok(())
}

/// Returns the path of a segment.
pub(super) fn path_of(folder: &Path, seq: u32) -> PathBuf {
    folder.join(format!("{seq:016x}.seg"))
}

/// Returns the sequence number in a segment's file name, or `None` for another file.
pub(super) fn seq_of(path: &Path) -> Option<u32> {
    let digits = path.file_name()?.to_str()?.strip_suffix(".seg")?;
    (digits.len() == 16).then(|| u32::from_str_radix(digits, 16).ok())?
}

/// A file that is prepared to become a segment: either zero-filled or recycled. It has a temporary name until then, so
/// recovery never mistakes it for a segment.
pub(super) struct PreparedSegment {
    path: PathBuf,
    file: Arc<dyn File>,
    len: u64,
    filled: u64,
    synced: u64,
    /// The salt of the segment that this file was, if it is recycled.
    previous_salt: Option<u32>,
}

impl PreparedSegment {
    /// Creates an empty file that is to be filled to `len` bytes.
    pub(super) fn create(disk: &dyn Disk, folder: &Path, name: &str, len: u64) -> io::Result<PreparedSegment> {
        let path = folder.join(name);
        let file = disk.open(&path)?;
        file.set_len(0)?;
        Ok(PreparedSegment { path, file, len, filled: 0, synced: 0, previous_salt: None })
    }

    /// Durably recycles a segment that is obsolete and has no readers. Its content stays, and is invalid under the next
    /// salt.
    pub(super) fn recycle(segment: Segment, disk: &dyn Disk, folder: &Path, name: &str) -> io::Result<PreparedSegment> {
        let path = folder.join(name);
        disk.rename(&segment.path, &path)?;
        disk.sync_dir(folder)?;
        let Segment { seq: _, salt, len, path: _, file } = segment;
        Ok(PreparedSegment { path, file, len, filled: len, synced: len, previous_salt: Some(salt) })
    }

    /// Returns the salt for the new segment. Two salts always give different checksums for the same bytes, and
    /// incrementing gives a salt that this file has never had.
    fn salt(&self, random: &dyn Random) -> u32 {
        match self.previous_salt {
            Some(previous) => previous.wrapping_add(1),
            None => u32::try_from(random.next_u64() >> 32).expect("32 bits are left"),
        }
    }

    /// Returns the final length of the file.
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Returns the bytes that are filled so far.
    pub(super) fn filled(&self) -> u64 {
        self.filled
    }

    pub(super) fn is_full(&self) -> bool {
        self.filled == self.len
    }

    /// Writes at most this many more zeros. Syncs in steps, so that no single sync takes long.
    pub(super) fn fill(&mut self, bytes: u64) -> io::Result<()> {
        let until = self.len.min(self.filled.saturating_add(bytes));
        write_zeros(self.file.as_ref(), self.filled..until)?;
        self.filled = until;
        if self.is_full() || self.filled - self.synced >= limits::FILL_STEP_BYTES {
            self.file.sync_data()?;
            self.synced = self.filled;
        }
        Ok(())
    }

    /// Removes the file.
    pub(super) fn discard(self, disk: &dyn Disk) -> io::Result<()> {
        disk.remove(&self.path)
    }

    /// Durably turns the file into the segment with this number.
    pub(super) fn become_segment(
        mut self,
        disk: &dyn Disk,
        random: &dyn Random,
        seq: u32,
        first_batch: u64,
    ) -> io::Result<Segment> {
        let header = SegmentHeader { seq, salt: self.salt(random), first_batch, len: Some(self.len) };
        if !self.is_full() {
            self.fill(u64::MAX)?;
        }
        self.file.write_at(0, &header.encode())?;
        self.file.sync_data()?;
        let folder = self.path.parent().expect("it was made in a folder").to_owned();
        let path = path_of(&folder, header.seq);
        disk.rename(&self.path, &path)?;
        disk.sync_dir(&folder)?;
        Ok(Segment { seq: header.seq, salt: header.salt, len: self.len, path, file: self.file })
    }
}

/// Returns the length of a segment that can hold a batch of this size.
pub(super) fn len_for(segment_bytes: u64, batch: u64) -> u64 {
    segment_bytes.max(SECTOR_BYTES as u64 + batch)
}
