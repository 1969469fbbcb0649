//! A directory of backups, in a file system or in object storage.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use coterie_backup::Sink;
use object_store::buffered::{BufReader, BufWriter};
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, ObjectStoreExt as _, PutPayload};
use tempfile::TempPath;
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncWriteExt as _};

use super::{bucket, names};
use crate::output::log;

/// The size of one request to object storage. S3 takes 10,000 parts of at least 5 MiB, so a backup has up to 78 GiB.
const PART_BYTES: usize = 8 * 1024 * 1024;
const PARTS_IN_FLIGHT: usize = 2;
/// A file is synced in such steps, so that a member on the same disk never waits long for its own flush.
const SYNC_BYTES: usize = 2 * 1024 * 1024;
/// How long a failed upload tries to delete its parts. Kubernetes kills a pod 30 s after its signal.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);

const EXISTS: &str = "it already exists; choose another name";

/// A directory, or one backup in it.
pub(super) struct Location {
    pub(super) store: Store,
    pub(super) name: Option<String>,
}

impl Location {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let text = text.trim();
        ensure!(!text.is_empty(), "the location is empty; name a directory, a backup or a URL");
        ensure!(text != "-", "a backup does not go through a pipe; name a directory, a backup or a URL");
        let (scheme, path) = text.split_once("://").unwrap_or(("file", text));
        let scheme = scheme.to_ascii_lowercase();
        if scheme == "file" {
            let is_file = Path::new(path).is_file() || (names::is_backup(path) && !Path::new(path).is_dir());
            let (directory, name) = split(path, is_file);
            return Ok(Self { store: Store::Directory(directory.into()), name });
        }
        let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
        let (prefix, name) = split(key, names::is_backup(key));
        let store = Store::bucket(&scheme, bucket, prefix, false).with_context(|| text.to_owned())?;
        Ok(Self { store, name })
    }
}

fn split(path: &str, is_file: bool) -> (&str, Option<String>) {
    let (directory, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
    if is_file { (directory, Some(name.to_owned())) } else { (path, None) }
}

/// A directory of backups.
pub(super) enum Store {
    /// Empty for the working directory.
    Directory(PathBuf),
    Bucket {
        url: String,
        objects: Arc<dyn ObjectStore>,
    },
}

impl Store {
    fn bucket(scheme: &str, bucket: &str, prefix: &str, with_checksums: bool) -> Result<Self> {
        let objects = bucket::connect(scheme, bucket, with_checksums)?;
        let url = format!("{scheme}://{bucket}/{prefix}").trim_end_matches('/').to_owned();
        Ok(Self::Bucket { url, objects: Arc::new(PrefixStore::new(objects, key(prefix)?)) })
    }

    /// Runs `write`, and once more with checksums if S3 asks for them, as it does with Object Lock. Other servers refuse
    /// checksums, so they are not the default.
    pub(super) async fn write<T>(&mut self, mut write: impl AsyncFnMut(&Self) -> Result<T>) -> Result<T> {
        let written = write(self).await;
        let (Err(error), Self::Bucket { url, .. }) = (&written, &*self) else { return written };
        let message = format!("{error:#}").to_lowercase();
        let is_refusal =
            message.contains("bad request") && ["checksum", "content-md5"].iter().any(|it| message.contains(it));
        let Some(path) = url.strip_prefix("s3://").filter(|_| is_refusal) else { return written };
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        *self = Self::bucket("s3", bucket, prefix, true)?;
        write(self).await
    }

    /// Returns the path or URL of a file, as a user would type it.
    pub(super) fn path(&self, name: &str) -> String {
        match self {
            Self::Directory(directory) => directory.join(name).display().to_string(),
            Self::Bucket { url, .. } => format!("{url}/{name}"),
        }
    }

    /// Returns the size of each file.
    pub(super) async fn list(&self) -> Result<BTreeMap<String, u64>> {
        match self {
            Self::Directory(directory) => {
                let entries = std::fs::read_dir(directory.join("."))?.collect::<Result<Vec<_>, _>>()?;
                // A file without metadata was deleted meanwhile.
                let file = |entry: &std::fs::DirEntry| {
                    Some((entry.file_name().into_string().ok()?, entry.metadata().ok()?.len()))
                };
                Ok(entries.iter().filter_map(file).collect())
            }
            Self::Bucket { objects, .. } => {
                let listed = objects.list_with_delimiter(None).await.map_err(flatten)?.objects;
                Ok(listed.into_iter().map(|object| (object.location.to_string(), object.size)).collect())
            }
        }
    }

    pub(super) async fn open(&self, name: &str) -> Result<Box<dyn AsyncRead + Unpin>> {
        Ok(match self {
            Self::Directory(directory) => Box::new(File::open(directory.join(name)).await?),
            Self::Bucket { objects, .. } => {
                let object = objects.head(&key(name)?).await.map_err(flatten)?;
                Box::new(BufReader::with_capacity(objects.clone(), &object, PART_BYTES))
            }
        })
    }

    /// Returns whether a file can be read. Without the right to list, S3 denies the read of a missing file.
    pub(super) async fn has(&self, name: &str) -> Result<bool> {
        match self {
            Self::Directory(directory) => Ok(directory.join(name).try_exists()?),
            Self::Bucket { objects, .. } => match objects.head(&key(name)?).await {
                Ok(_) => Ok(true),
                Err(object_store::Error::NotFound { .. } | object_store::Error::PermissionDenied { .. }) => Ok(false),
                Err(error) => Err(flatten(error)),
            },
        }
    }

    /// Starts a file that does not exist yet. In a file system, only its owner can read it.
    pub(super) async fn create(&self, name: &str) -> Result<Upload> {
        match self {
            Self::Directory(directory) => {
                let target = std::path::absolute(directory.join(name))?;
                ensure!(!target.exists(), EXISTS);
                std::fs::create_dir_all(directory)?;
                let draft = tempfile::Builder::new()
                    .prefix(name)
                    .suffix(names::PARTIAL_SUFFIX)
                    .tempfile_in(directory.join("."))?;
                let (file, draft) = draft.into_parts();
                Ok(Upload::File { file: File::from_std(file), draft, target, unsynced_bytes: 0 })
            }
            Self::Bucket { objects, .. } => {
                // Credentials that may only write cannot tell.
                ensure!(!self.has(name).await?, EXISTS);
                let writer = BufWriter::with_capacity(objects.clone(), key(name)?, PART_BYTES);
                let writer = Box::new(writer.with_max_concurrency(PARTS_IN_FLIGHT));
                Ok(Upload::Object { writer, objects: objects.clone(), key: key(name)?, written_bytes: 0 })
            }
        }
    }

    /// Creates an empty file, unless it exists.
    pub(super) async fn create_marker(&self, name: &str) -> Result<()> {
        match self {
            Self::Directory(directory) => match File::create_new(directory.join(name)).await {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error.into()),
                _ => Ok(File::open(directory.join(".")).await?.sync_all().await?),
            },
            Self::Bucket { objects, .. } => match objects.put(&key(name)?, PutPayload::new()).await {
                // Credentials that may create a file need not be allowed to replace it.
                Err(error) if objects.head(&key(name)?).await.is_err() => Err(flatten(error)),
                _ => Ok(()),
            },
        }
    }

    /// Deletes what killed runs of the same cluster and series as `next` have left. A bucket has no partial files.
    pub(super) async fn delete_abandoned(&self, next: &str) -> Result<()> {
        if matches!(self, Self::Directory(directory) if directory.join(".").is_dir()) {
            let files = self.list().await?;
            for name in files.keys() {
                if names::is_partial_sibling(name, next) {
                    self.delete(name).await.with_context(|| self.path(name))?;
                }
            }
        }
        Ok(())
    }

    pub(super) async fn delete(&self, name: &str) -> Result<()> {
        match self {
            Self::Directory(directory) => Ok(std::fs::remove_file(directory.join(name))?),
            Self::Bucket { objects, .. } => objects.delete(&key(name)?).await.map_err(flatten),
        }
    }
}

/// Returns whether the storage does not allow a request, as opposed to failing at it.
pub(super) fn is_denial(error: &anyhow::Error) -> bool {
    use ErrorKind::{PermissionDenied, QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    match error.downcast_ref::<std::io::Error>() {
        Some(error) => matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem | StorageFull | QuotaExceeded),
        // Not every object store gives a failed listing a type, but all their messages have the status.
        None => ["401 Unauthorized", "403 Forbidden", "405 Method"].iter().any(|it| error.to_string().contains(it)),
    }
}

/// Takes a name as it is, without percent-encoding.
fn key(name: &str) -> Result<object_store::path::Path> {
    Ok(object_store::path::Path::parse(name)?)
}

/// Drops the causes that the message of an object store repeats.
fn flatten(error: impl Into<anyhow::Error>) -> anyhow::Error {
    let error = error.into();
    let (message, cause) = (error.to_string(), error.root_cause().to_string());
    anyhow::Error::msg(if message.contains(&cause) { message } else { format!("{message}: {cause}") })
}

/// A file that has its name only once it is published.
pub(super) enum Upload {
    File { file: File, draft: TempPath, target: PathBuf, unsynced_bytes: usize },
    Object { writer: Box<BufWriter>, objects: Arc<dyn ObjectStore>, key: object_store::path::Path, written_bytes: u64 },
}

impl Upload {
    /// Makes the file durable and visible.
    pub(super) async fn publish(self) -> Result<()> {
        match self {
            Self::File { mut file, draft, target, .. } => {
                sync(&mut file).await?;
                draft.persist_noclobber(&target).map_err(|error| error.error)?;
                Ok(File::open(target.with_file_name(".")).await?.sync_all().await?)
            }
            Self::Object { mut writer, objects, key, written_bytes } => match writer.shutdown().await {
                // If the response to the last request was lost, its retry finds no upload.
                Err(error)
                    if error.kind() == ErrorKind::NotFound
                        && objects.head(&key).await.is_ok_and(|object| object.size == written_bytes) =>
                {
                    Ok(())
                }
                published => published.map_err(flatten),
            },
        }
    }

    /// Removes what was written.
    pub(super) async fn discard(self) {
        if let Self::Object { mut writer, .. } = self
            && !matches!(tokio::time::timeout(DISCARD_TIMEOUT, writer.abort()).await, Ok(Ok(())))
        {
            log("the parts of the upload remain in the bucket");
        }
    }
}

impl Sink for Upload {
    async fn write(&mut self, bytes: Bytes) -> Result<()> {
        match self {
            Self::File { file, unsynced_bytes, .. } => {
                file.write_all(&bytes).await?;
                *unsynced_bytes += bytes.len();
                if *unsynced_bytes >= SYNC_BYTES {
                    *unsynced_bytes = 0;
                    sync(file).await?;
                }
                Ok(())
            }
            Self::Object { writer, written_bytes, .. } => {
                *written_bytes += bytes.len() as u64;
                writer.put(bytes).await.map_err(flatten)
            }
        }
    }
}

async fn sync(file: &mut File) -> std::io::Result<()> {
    // Tokio reports the failure of the last write in `flush`, and not in `sync_data`.
    file.flush().await?;
    file.sync_data().await
}
