//! Chooses the timeline of a restore, and records it beside the backups so that no other restore repeats its terms.

use anyhow::{Context as _, Result, ensure};
use coterie_core::timeline::Timeline;

use super::names;
use super::store::{Store, is_denial};

const TRIAL_ADVICE: &str = "declare a trial (--trial, or `trial: true`)";

/// Marks a running cluster's timeline as used, in case its restore could not, or the file is lost.
pub(super) async fn record(store: &Store, timeline: Timeline, cluster_id: &str) -> Result<()> {
    if timeline > Timeline::default() && timeline >= names::next_timeline(store.list().await?.keys()) {
        claim(store, timeline, cluster_id).await?;
    }
    Ok(())
}

/// Takes a timeline above those of all earlier restores from this directory, and records that.
pub(super) async fn claim_next(store: &mut Store, min: Timeline, cluster_id: &str) -> Result<Timeline> {
    let advice = "without the right to list and write there, pass a --timeline above that of every earlier restore";
    let files = store.list().await.with_context(|| format!("list the used timelines ({advice})"))?;
    let timeline = names::free_timeline(files.keys(), cluster_id).max(min);
    ensure!(timeline <= Timeline::MAX, "{}", exhausted());

    let claimed = store.write(async |store| claim(store, timeline, cluster_id).await).await;
    claimed.with_context(|| format!("create {} ({advice})", store.path(&names::timeline(timeline))))?;
    Ok(timeline)
}

/// Records the user's timeline, and fails if the directory shows that it is used. Returns a warning if the storage
/// denies the listing or the record: read-only storage must not prevent a restore.
pub(super) async fn claim_given(store: &mut Store, timeline: Timeline, cluster_id: &str) -> Result<Option<String>> {
    let (marker, own_claim) = (names::timeline(timeline), names::timeline_claim(timeline, cluster_id));
    let claimed = match store.list().await {
        Ok(files) => {
            let free = names::free_timeline(files.keys(), cluster_id);
            ensure!(free <= Timeline::MAX, "{}", exhausted());
            ensure!(
                timeline >= free,
                "timeline: is {timeline}, but the files `timeline-*` beside the backup show that a restore has reached it, \
                 so terms and tokens would repeat; give at least {free}, omit it, or {TRIAL_ADVICE}"
            );
            store.write(async |store| claim(store, timeline, cluster_id).await).await.map(|()| None)
        }
        Err(error) if is_denial(&error) => {
            ensure!(
                !store.has(&marker).await? || store.has(&own_claim).await?,
                "timeline: is {timeline}, but the file `{marker}` beside the backup shows that a restore has used it, so \
                 terms and tokens would repeat; give a higher one, or {TRIAL_ADVICE}"
            );
            let write = async |store: &Store| {
                store.create_marker(&own_claim).await?;
                store.create_marker(&marker).await
            };
            let warning = format!(
                "timeline {timeline} is recorded, but an earlier restore may have used a higher one; grant the right to \
                 list the backup's directory ({error:#})"
            );
            store.write(write).await.map(|()| Some(warning))
        }
        Err(error) => {
            return Err(error.context(format!("list the used timelines (repeat the restore, or {TRIAL_ADVICE})")));
        }
    };

    match claimed {
        Err(error) if is_denial(&error) => Ok(Some(format!(
            "timeline {timeline} is not recorded, so another restore with it would repeat terms and tokens; remove it from \
             your manifests and scripts, and create the empty file {} ({error:#})",
            store.path(&marker)
        ))),
        claimed => claimed.with_context(|| format!("record timeline {timeline}")),
    }
}

fn exhausted() -> String {
    format!(
        "all {} timelines are used; delete the files `timeline-*` of those that only trials have used",
        Timeline::MAX
    )
}

/// Marks a timeline as used. Of two concurrent calls for different clusters, at least one fails.
async fn claim(store: &Store, timeline: Timeline, cluster_id: &str) -> Result<()> {
    // Some servers refuse a conditional put, and some ignore its condition. Each caller writes a claim before it lists,
    // so the later one sees the other.
    let claim = names::timeline_claim(timeline, cluster_id);
    store.create_marker(&claim).await?;

    let files = store.list().await?;
    ensure!(files.contains_key(&claim), "the storage does not list a file that it has just stored");
    ensure!(
        names::free_timeline(files.keys(), cluster_id) <= timeline,
        "another restore has claimed it meanwhile; repeat the restore, without a timeline or with a higher one"
    );

    // Earlier releases read only this name.
    store.create_marker(&names::timeline(timeline)).await
}
