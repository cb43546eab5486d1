//! Lists payment runs of any age, and links those that repeat each other into series.
//!
//! The labels say which runs there are and how they are linked. What each run has paid comes from the
//! search index, and so from the replicated log.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use quorate_engine::{Engine, Funding};
use quorate_invoice::search::fold;
use quorate_invoice::warning::repeated_run;
use quorate_node_common::shared::status::{ApiError, shutting_down};
use quorate_node_driver::record::replica::search::scan_runs;
use quorate_node_driver::record::runs::Runs;
use quorate_node_driver::record::runs::labels::TRUSTEE_SKEW_MS;
use quorate_protocol::ClusterId;
use quorate_protocol::wire::{
    ListRunHistoryRequest, ListRunHistoryResponse, PastRun, PaymentStage, RunId,
};

use super::Assessor;
use super::assess::{Purpose, Row};
use super::book::Book;
use super::facts::Viewer;
use super::index::unsearchable;
use super::sums::{self, Sums};

/// A run's expiry and trustee.
type Key = (u64, String);

fn key(id: &RunId) -> Key {
    (id.expires_ms, id.requested_by.clone())
}

fn key_of(run: &PastRun) -> Key {
    run.id.as_ref().map(key).unwrap_or_default()
}

/// All runs that have labels, and how they are linked.
///
/// A run with its corrections is one *group*, and a group repeats at most one other. A trustee can
/// therefore attach its own runs to a series, but can never join two series of others.
struct Links {
    /// Newest first.
    runs: Vec<PastRun>,
    /// The first run of each run's group.
    groups: BTreeMap<Key, Key>,
    /// When each group began, and the run that it repeats.
    starts: BTreeMap<Key, (u64, Option<Key>)>,
}

impl Links {
    fn of(runs: Vec<PastRun>) -> Self {
        let mut groups = BTreeMap::<Key, Key>::new();
        let mut starts = BTreeMap::new();
        let mut repetitions = BTreeMap::new();
        for run in runs.iter().rev() {
            let own = key_of(run);
            let label = run.label.clone().unwrap_or_default();
            let repeats = label.repeats.as_ref().map(key);
            let continued = label
                .continues_ms
                .iter()
                .map(|expiry| (*expiry, own.1.clone()));
            let mut corrected = continued.map(|part| groups.get(&part).cloned().unwrap_or(part));
            let mut group = corrected.find(|group| *group != own).unwrap_or(own.clone());
            if let Some(earlier) = &repeats {
                // An interrupted repetition is finished under the same name.
                let name = (own.1.clone(), label.name.to_lowercase(), earlier.clone());
                group = repetitions.entry(name).or_insert(group).clone();
            }
            starts
                .entry(group.clone())
                .or_insert((run.requested_ms, repeats));
            groups.insert(own, group);
        }
        Self {
            runs,
            groups,
            starts,
        }
    }

    fn group<'a>(&'a self, run: &'a Key) -> &'a Key {
        self.groups.get(run).unwrap_or(run)
    }

    /// When a run's group began, if it has a label.
    fn began_ms(&self, run: &Key) -> Option<u64> {
        Some(self.starts.get(self.group(run))?.0)
    }

    /// The first group of each group's series. Each step leads back in time, so no circle is followed.
    fn origins(&self) -> BTreeMap<&Key, &Key> {
        let mut oldest_first = Vec::from_iter(&self.starts);
        oldest_first.sort_by_key(|(_, (began_ms, _))| *began_ms);
        let mut origins = BTreeMap::new();
        for (group, (_, repeats)) in oldest_first {
            let earlier = repeats.as_ref().map(|run| self.group(run));
            let origin = earlier.map(|it| origins.get(it).copied().unwrap_or(it));
            origins.insert(group, origin.unwrap_or(group));
        }
        origins
    }

    /// The series of a run, newest first. `is_later` does not know yet whether a run has any rows.
    fn series(&self, origins: &BTreeMap<&Key, &Key>, start: &Key) -> Vec<PastRun> {
        let origin = |run: &Key| {
            let group = self.group(run);
            origins.get(group).map_or(group, |origin| origin).clone()
        };
        let wanted = origin(start);
        let since_ms = self.began_ms(start).unwrap_or(0);
        let members = self
            .runs
            .iter()
            .filter(|run| origin(&key_of(run)) == wanted);
        Vec::from_iter(members.map(|run| PastRun {
            is_later: self.began_ms(&key_of(run)) > Some(since_ms),
            ..run.clone()
        }))
    }
}

/// Reads `runs.db` on another thread.
async fn read<T: Send + 'static>(
    node: &Arc<Assessor>,
    work: impl FnOnce(&Runs, ClusterId) -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let cluster_id = node.rules.get().cluster_id();
    let file = node.runs.clone();
    let done = tokio::task::spawn_blocking(move || work(&file, cluster_id));
    done.await.map_err(|_| shutting_down())?
}

fn add_labels(file: &Runs, cluster_id: ClusterId, runs: &mut [PastRun]) -> Result<(), ApiError> {
    for run in runs {
        if let Some(id) = &run.id {
            run.label = file.label(cluster_id, id, false)?;
        }
    }
    Ok(())
}

/// The runs whose folded names pass a test, newest first and without their labels.
fn listed(
    file: &Runs,
    cluster_id: ClusterId,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Vec<PastRun>, ApiError> {
    let all = file.names(cluster_id)?.into_iter();
    let wanted = all.filter(|run| is_wanted(&fold(&run.name)));
    Ok(Vec::from_iter(wanted.map(|run| PastRun {
        id: Some(run.id),
        requested_ms: run.first_written_ms,
        ..PastRun::default()
    })))
}

async fn links(node: &Arc<Assessor>) -> Result<Links, ApiError> {
    read(node, |file, cluster_id| {
        let mut runs = listed(file, cluster_id, |_| true)?;
        let mut labels = file.labels(cluster_id)?;
        for run in &mut runs {
            run.label = run.id.as_ref().and_then(|id| labels.remove(id));
        }
        Ok(Links::of(runs))
    })
    .await
}

/// Adds the counts and the sums, and drops the runs without rows.
async fn count_rows(
    node: &Arc<Assessor>,
    book: Arc<Book>,
    runs: &mut Vec<PastRun>,
) -> Result<(), ApiError> {
    let Some(first_ms) = runs.iter().map(|run| run.requested_ms).min() else {
        return Ok(());
    };
    let mut counted = std::mem::take(runs);
    let file = node.kept.copy();
    let reading = file.read(move |connection| {
        let places = BTreeMap::<_, _>::from_iter(counted.iter().map(key_of).zip(0..));
        let mut sums = Vec::from_iter(counted.iter().map(|_| Sums::default()));
        scan_runs(
            connection,
            first_ms.saturating_sub(TRUSTEE_SKEW_MS),
            |row| {
                let Some(&at) = places.get(&(row.expires_ms, row.requested_by.to_owned())) else {
                    return;
                };
                let run: &mut PastRun = &mut counted[at];
                *match PaymentStage::try_from(row.stage) {
                    Ok(PaymentStage::Paid) => &mut run.paid,
                    Ok(PaymentStage::Open) => &mut run.open,
                    Ok(PaymentStage::Declined) => &mut run.declined,
                    _ => &mut run.ended,
                } += 1;
                for movement in sums::read(&book, row.movements) {
                    sums[at].add(row.stage, movement);
                }
            },
        )?;
        for (run, sums) in counted.iter_mut().zip(sums) {
            run.sums = sums.named(&book);
            run.is_later &= run.paid + run.open + run.declined > 0;
        }
        counted.retain(|run| run.paid + run.open + run.declined + run.ended > 0);
        Ok(counted)
    });
    *runs = reading.await.map_err(unsearchable)?;
    Ok(())
}

/// Counts the open rows that wait for money. Only the engine knows those.
async fn count_shortages(node: &Assessor, runs: &mut [PastRun]) -> Result<(), ApiError> {
    let look = |engine: &Engine| {
        let mut counts = BTreeMap::<Key, u32>::new();
        for (_, requested) in engine.state().requests() {
            if let Some(release) = &requested.release
                && let Some(Funding::Short { .. }) = engine.funding(&release.ballot)
                && let Some(request) = requested.of_digest(&release.digest)
            {
                let run = (request.expires_ms, request.by.to_string());
                *counts.entry(run).or_default() += 1;
            }
        }
        counts
    };
    let counts = node.look(look).await?;
    for run in runs {
        // The index can lag behind the engine.
        run.short_of_money = run.open.min(counts.get(&key_of(run)).copied().unwrap_or(0));
    }
    Ok(())
}

/// Answers `ListRunHistory`.
pub async fn history(
    node: &Arc<Assessor>,
    wanted: ListRunHistoryRequest,
    size: usize,
) -> Result<ListRunHistoryResponse, ApiError> {
    let book = node.address_book()?;
    let text = fold(&wanted.text);
    let is_named = move |name: &str| text.split_whitespace().all(|word| name.contains(word));
    let mut runs = match &wanted.series_of {
        Some(id) => {
            let links = links(node).await?;
            let mut runs = links.series(&links.origins(), &key(id));
            runs.retain(|run| run.label.iter().any(|label| is_named(&fold(&label.name))));
            runs
        }
        None => read(node, |file, cluster_id| listed(file, cluster_id, is_named)).await?,
    };
    runs.retain(|run| wanted.before_ms == 0 || run.requested_ms < wanted.before_ms);
    // Only the index knows which labels have rows. Its scan is shorter the newer the runs are, so the
    // older ones are counted only if the page is not full yet.
    let mut rest = runs;
    let mut runs = Vec::new();
    let lags = !rest.is_empty() && !node.is_indexed().await?;
    let mut step = size + 1;
    while runs.len() <= size && !rest.is_empty() {
        let mut next = Vec::from_iter(rest.drain(..step.min(rest.len())));
        count_rows(node, book.clone(), &mut next).await?;
        runs.extend(next);
        step *= 8;
    }
    let mut next_before_ms = 0;
    if let [last, next] = runs.get(size - 1..=size).unwrap_or_default() {
        // The next page begins before a millisecond, so the runs of one stay together.
        next_before_ms = last.requested_ms.max(next.requested_ms + 1);
        if next_before_ms > runs[0].requested_ms {
            next_before_ms = last.requested_ms;
        }
        runs.retain(|run| run.requested_ms >= next_before_ms);
    }
    count_shortages(node, &mut runs).await?;
    let runs = read(node, move |file, cluster_id| {
        add_labels(file, cluster_id, &mut runs).map(|()| runs)
    });
    Ok(ListRunHistoryResponse {
        runs: runs.await?,
        next_before_ms,
        lags,
    })
}

/// For each of these runs, the latest run that came between it and the run that it repeats. Returns
/// `None` while that cannot be known.
async fn skipped_runs(
    viewer: &Viewer<'_>,
    repeating: &[(Key, Key)],
    purpose: Purpose,
) -> Option<BTreeMap<Key, PastRun>> {
    let links = links(viewer.node).await.ok()?;
    let origins = links.origins();
    let mut between = Vec::new();
    let mut counted = BTreeMap::new();
    for (own, repeats) in repeating {
        let own_ms = links.began_ms(own);
        let mut runs = links.series(&origins, repeats);
        runs.retain(|run| run.is_later && links.began_ms(&key_of(run)) < own_ms);
        between.push((own, Vec::from_iter(runs.iter().map(key_of))));
        counted.extend(runs.into_iter().map(|run| (key_of(&run), run)));
        tokio::task::coop::consume_budget().await;
    }
    let mut counted = Vec::from_iter(counted.into_values());
    if !counted.is_empty() && !viewer.node.is_indexed_for(purpose).await.ok()? {
        return None;
    }
    count_rows(viewer.node, viewer.book.clone(), &mut counted)
        .await
        .ok()?;
    counted.retain(|run| run.is_later);
    let counted = BTreeMap::from_iter(counted.iter().map(|run| (key_of(run), run)));
    let latest = between.into_iter().filter_map(|(own, runs)| {
        let found = runs.iter().find_map(|run| counted.get(run))?;
        Some((own.clone(), (*found).clone()))
    });
    Some(latest.collect())
}

const UNCHECKED: &str = "this run repeats an earlier run, and it could not be checked yet whether \
                         another run has already done that. Look at the list of runs";

const UNREADABLE: &str = "your node cannot read its list of runs, so it could not check whether this \
                          run pays an earlier run again. Ask your operator to check runs.db";

/// Warns of each request whose run pays an earlier run of its series again.
pub(super) async fn add_doubts(viewer: &Viewer<'_>, rows: &mut [&mut Row], purpose: Purpose) {
    let ids = HashSet::<_>::from_iter(rows.iter().filter_map(|row| row.run.clone()));
    if ids.is_empty() {
        return;
    }
    viewer.node.runs.await_notes().await;
    let repeating = read(viewer.node, move |file, cluster_id| {
        let mut found = Vec::new();
        for id in ids {
            let repeats = file
                .label(cluster_id, &id, false)?
                .and_then(|it| it.repeats);
            found.extend(repeats.map(|earlier| (key(&id), key(&earlier))));
        }
        Ok(found)
    });
    let Ok(repeating) = repeating.await else {
        for row in rows.iter_mut().filter(|row| row.run.is_some()) {
            row.leave_unchecked(purpose, UNREADABLE);
        }
        return;
    };
    if repeating.is_empty() {
        return;
    }
    let skipped = skipped_runs(viewer, &repeating, purpose).await;
    let repeating = BTreeSet::from_iter(repeating.into_iter().map(|(own, _)| own));
    for row in rows {
        let Some(own) = row
            .run
            .as_ref()
            .map(key)
            .filter(|own| repeating.contains(own))
        else {
            continue;
        };
        match &skipped {
            Some(skipped) => row.add(skipped.get(&own).map(repeated_run)),
            None => row.leave_unchecked(purpose, UNCHECKED),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::RunLabel;

    use super::*;

    fn id(expires_ms: u64) -> RunId {
        RunId {
            requested_by: "ann".into(),
            expires_ms,
        }
    }

    fn run(at: u64, name: &str, repeats: Option<u64>, continues_ms: &[u64]) -> PastRun {
        PastRun {
            id: Some(id(at)),
            requested_ms: at,
            label: Some(RunLabel {
                name: name.into(),
                repeats: repeats.map(id),
                continues_ms: continues_ms.to_vec(),
                ..RunLabel::default()
            }),
            ..PastRun::default()
        }
    }

    #[test]
    fn only_repetitions_are_later_and_corrections_are_not() {
        let all = vec![
            // Two labels try to make one series of the salaries and the rent.
            run(9, "Link", Some(7), &[8]),
            run(8, "Link", Some(5), &[]),
            run(7, "Rent", None, &[]),
            run(6, "March", Some(3), &[]),
            run(5, "march", Some(3), &[]),
            run(4, "January", None, &[1]),
            run(3, "February", Some(1), &[]),
            run(1, "January", None, &[]),
        ];
        let later = |start: u64| {
            let links = Links::of(all.clone());
            let series = links.series(&links.origins(), &key(&id(start)));
            let later = series.iter().filter(|run| run.is_later);
            Vec::from_iter(later.map(|run| run.requested_ms))
        };
        assert_eq!(later(1), [9, 8, 6, 5, 3]);
        assert_eq!(later(4), [9, 8, 6, 5, 3], "a correction stands for its run");
        assert_eq!(later(6), [9, 8]);
        assert!(later(7).is_empty());
    }
}
