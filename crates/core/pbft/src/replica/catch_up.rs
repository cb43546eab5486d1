//! Delivers committed segments, and fetches the parts that delivery and the next votes need.
//! Headers arrive one page at a time under one certificate, so they are proven and memory stays
//! bounded.

use std::collections::{BTreeMap, VecDeque};

use prost::bytes::Bytes;
use quorate_protocol::segment::Head;
use quorate_protocol::wire::{PbftDelivered, PbftFetch, PbftHeaders, PbftPhase, PbftVotes};

use super::sources::{Credit, Sources, Want};
use super::{LEAST_BYTES_PER_MS, OPEN, Replica, WINDOW};
use crate::archive::{PAGE, parts_of};
use crate::committee::Point;
use crate::parts::Header;
use crate::{Digest, Message, Notice, Record};

/// A batch often comes a moment after the header that names it.
const GRACE_MS: u64 = 100;

/// How long missing batches are left to a primary that is sending, but sends none of them.
const LONGEST_PUSH_MS: u64 = 10_000;

/// What the primary is sending unasked. On a slow link, the other members' votes overtake the
/// primary's batch, so a batch that seems to be missing is usually that message.
#[derive(Default)]
struct Push {
    primary: usize,
    credit: Credit,
    /// Since when it is waited for. Each missing batch that it brings moves this time forward.
    awaited_ms: Option<u64>,
}

#[derive(Default)]
pub(super) struct CatchUp {
    /// The COMMITs that are being delivered, or were last.
    pub(super) goal: Option<PbftVotes>,
    /// The segments that are still to be delivered to reach the goal.
    path: VecDeque<Head>,
    /// When each missing part may first be requested.
    wants: BTreeMap<Want, u64>,
    sources: Sources,
    push: Push,
    /// When the next request may become due.
    pub(super) next_ms: Option<u64>,
}

pub(super) fn delivery<'a>(head: Head, batches: impl IntoIterator<Item = &'a Digest>) -> Record {
    Record::Delivered(PbftDelivered {
        number: head.number,
        digest: Bytes::copy_from_slice(&head.digest),
        batches: batches
            .into_iter()
            .map(|it| Bytes::copy_from_slice(it))
            .collect(),
    })
}

impl Replica {
    /// Delivers one segment.
    pub(super) fn deliver(&mut self) -> bool {
        let goal = self.committee.point(self.catch_up.goal.as_ref());
        if self.catch_up.path.is_empty() {
            if goal.head.number > self.head.number {
                // After a start.
                self.catch_up.path = self.parts.path(self.head, goal.head).unwrap_or_default();
            } else if let Some(commits) = self
                .committed
                .as_ref()
                .filter(|it| Point::of(it) > goal && self.lag() <= PAGE)
            {
                self.aim_at(commits.clone());
            }
        }
        let Some(next) = self
            .catch_up
            .path
            .pop_front_if(|next| self.parts.is_whole(next))
        else {
            return false;
        };
        self.parts.write(&next, &mut self.out.records);
        let header = self.parts.headers[&next].clone();
        self.out.records.push(delivery(next, &header.batches));
        self.tell_delivered(&header);
        if self
            .probe
            .take_if(|probe| header.batches.contains(probe))
            .is_some()
        {
            self.probe_is_back();
        }
        self.head = next;
        self.parts.delivered(next.number, &header.batches);
        self.timers.delivered(self.now_ms, next.number);
        self.forget_what_is_over();
        true
    }

    fn aim_at(&mut self, commits: PbftVotes) {
        let Ok(path) = self.parts.path(self.head, Point::of(&commits).head) else {
            return;
        };
        for head in &path {
            self.parts.write(head, &mut self.out.records);
        }
        self.out.records.push(Record::Goal(commits.clone()));
        (self.catch_up.goal, self.catch_up.path) = (Some(commits), path);
        self.forget_what_is_over();
    }

    fn tell_delivered(&mut self, header: &Header) {
        self.out.notices.push(Notice::Delivered);
        let own = self.parts.waiting.iter().filter(|it| it.from == self.own);
        for batch in own.filter(|it| header.batches.contains(&it.digest)) {
            let locked = header.locked_ms.unwrap_or(self.now_ms).max(batch.since_ms);
            let prepared = header
                .prepared_ms
                .unwrap_or(locked)
                .clamp(batch.since_ms, locked);
            self.out.notices.push(Notice::Ordered {
                batch: batch.digest,
                number: header.head.number,
                phases_ms: [
                    prepared - batch.since_ms,
                    locked - prepared,
                    self.now_ms - locked,
                ],
            });
        }
    }

    /// Drops obsolete votes. This member's own votes are kept until their certificate is on disk,
    /// because they are needed to rebuild it after a power cut.
    pub(super) fn forget_what_is_over(&mut self) {
        let goal = self.committee.point(self.catch_up.goal.as_ref());
        let (view, changing) = (self.promises.view, self.promises.changing);
        self.said.retain(|(point, _, message)| {
            point.view == view
                && match message {
                    Message::ViewChange(_) => changing,
                    _ => (point.view, point.head.number) > (goal.view, goal.head.number),
                }
        });
        let head = self.head.number;
        self.votes
            .retain(|(number, of, _), _| *number >= head && of.saturating_add(1) >= view);
    }

    /// The segments whose batches are needed next.
    fn upcoming(&self) -> impl Iterator<Item = &Header> {
        let numbers = self.promises.accepted.number + 1..=self.head.number + OPEN;
        let proposed = numbers.filter_map(|number| self.proposed(self.promises.view, number));
        let committed = self.catch_up.path.iter().take(OPEN as usize).copied();
        committed
            .chain(proposed)
            .filter_map(|head| self.parts.headers.get(&head))
    }

    pub(super) fn is_wanted(&self, batch: &Digest) -> bool {
        self.upcoming()
            .filter_map(|header| self.parts.lacks(header))
            .flatten()
            .any(|it| it == batch)
    }

    /// Reports further bytes of a member's message that is taking long to arrive. The replica does
    /// not ask again for what that message may hold.
    pub fn arriving(&mut self, now_ms: u64, from: usize, bytes: u64) {
        let CatchUp { sources, push, .. } = &mut self.catch_up;
        sources.arriving(now_ms, from, bytes);
        if from == push.primary && !sources.owes_batches(from) {
            push.credit.earn(now_ms, bytes);
        }
    }

    /// The primary sends batches in order, so each one shows whether the missing ones are to come.
    pub(super) fn note_push(&mut self, from: usize, batch: &Digest, len: u64) {
        if from != self.catch_up.push.primary
            || self.catch_up.wants.is_empty()
            || self.catch_up.sources.owes_batches(from)
        {
            return;
        }
        let is_wanted = self.is_wanted(batch);
        let CatchUp { wants, push, .. } = &mut self.catch_up;
        if is_wanted && let Some(awaited_ms) = &mut push.awaited_ms {
            *awaited_ms = self.now_ms.min(*awaited_ms + len / LEAST_BYTES_PER_MS);
        }
        let is_later = !is_wanted && !self.parts.knows(batch) && wants.keys().any(Want::is_batches);
        match is_later {
            true => push.credit = Credit::default(),
            false => push.credit.earn(self.now_ms, len),
        }
    }

    pub(super) fn count_fetched(&mut self, from: usize, batch: &Digest, len: usize) {
        self.catch_up
            .sources
            .answered(self.now_ms, from, len as u64, true);
        let was_asked =
            |header: &Header| self.catch_up.sources.was_asked(Want::Batches(header.head));
        if self
            .upcoming()
            .any(|it| was_asked(it) && it.batches.contains(batch))
        {
            self.out.notices.push(Notice::Fetched(len));
        }
    }

    /// The missing parts. Batches come first, in the order of their segments.
    fn missing(&self) -> Vec<Want> {
        let partial = self.upcoming().filter(|it| {
            self.parts
                .lacks(it)
                .is_some_and(|mut it| it.next().is_some())
        });
        let mut wants: Vec<_> = partial.map(|it| Want::Batches(it.head)).collect();
        if self.catch_up.path.is_empty() && self.lag() > 0 {
            wants.push(Want::Page(self.head.number + 1));
            // Perhaps nobody has delivered it yet.
            if self.lag() <= WINDOW {
                wants.extend(
                    self.parts
                        .path(self.head, self.committed().head)
                        .err()
                        .map(Want::Header),
                );
            }
        }
        wants
    }

    pub(super) fn fetch(&mut self) {
        let wants = self.missing();
        let primary = self.primary();
        let first_ms = self.now_ms + if self.lag() > OPEN { 0 } else { GRACE_MS };
        let catch_up = &mut self.catch_up;
        catch_up.wants.retain(|want, _| wants.contains(want));
        catch_up.sources.keep(self.now_ms, &wants);
        if wants.is_empty() {
            catch_up.push.awaited_ms = None;
        }
        if catch_up.push.primary != primary {
            catch_up.sources.forget_primary(catch_up.push.primary);
            catch_up.push = Push {
                primary,
                ..Push::default()
            };
        }
        let mut times = Vec::new();
        for (place, want) in (0..).zip(wants) {
            let mut due_ms = *self.catch_up.wants.entry(want).or_insert(first_ms);
            if want.is_batches() {
                if place >= self.catch_up.sources.window() {
                    continue;
                }
                due_ms = due_ms.max(self.await_push());
            }
            if due_ms.max(self.catch_up.sources.expires_ms(want)) <= self.now_ms {
                self.ask(want);
            }
            times.push(due_ms.max(self.catch_up.sources.expires_ms(want)));
        }
        self.catch_up.next_ms = times.into_iter().filter(|at| *at > self.now_ms).min();
    }

    /// Returns until when a missing batch is expected to arrive without a request.
    fn await_push(&mut self) -> u64 {
        let until_ms = self.catch_up.push.credit.until_ms;
        if until_ms <= self.now_ms {
            return 0;
        }
        let awaited_ms = *self.catch_up.push.awaited_ms.get_or_insert(self.now_ms);
        until_ms.min(awaited_ms + LONGEST_PUSH_MS)
    }

    fn ask(&mut self, want: Want) {
        let (number, digests) = match want {
            Want::Page(number) => (number, Vec::new()),
            Want::Header(head) => (head.number, vec![head.digest]),
            Want::Batches(head) => {
                let lacks = self.parts.lacks(&self.parts.headers[&head]);
                (head.number, lacks.into_iter().flatten().copied().collect())
            }
        };
        let reached: Vec<_> = self
            .others()
            .filter(|member| self.reaches(*member))
            .collect();
        // Only the primary is sure to have what is not committed yet.
        let is_for_primary = number > self.committed().head.number
            && reached.contains(&self.primary())
            && !self.catch_up.sources.was_asked(want);
        let member = match is_for_primary {
            true => Some(self.primary()),
            false => self.catch_up.sources.choose(self.now_ms, want, &reached),
        };
        if let Some(member) = member {
            self.catch_up.sources.asked(self.now_ms, member, want);
            let digests = digests
                .iter()
                .map(|it| Bytes::copy_from_slice(it))
                .collect();
            self.send(member, Message::Fetch(PbftFetch { number, digests }));
        }
    }

    /// Serves what is not delivered; for the rest see [`crate::serve`].
    pub(super) fn on_fetch(&mut self, from: usize, fetch: &PbftFetch) {
        let headers = self
            .parts
            .headers
            .values()
            .filter(|it| it.head.number == fetch.number);
        let parts =
            headers.flat_map(|header| parts_of(header, fetch, |it| self.parts.batch(it).cloned()));
        for message in parts.collect::<Vec<_>>() {
            self.send(from, message);
        }
    }

    pub(super) fn on_headers(&mut self, from: usize, page: PbftHeaders) {
        let headers = page
            .headers
            .iter()
            .take(PAGE as usize)
            .filter_map(|it| Header::read(it));
        let mut headers: Vec<_> = headers
            .filter(|it| it.head.number > self.head.number)
            .collect();
        let follows = |last, next: &Header| (next.previous == last).then_some(next.head);
        let commits = page.commits.filter(|commits| {
            commits.phase() == PbftPhase::Commit
                && self.catch_up.path.is_empty()
                && !headers.is_empty()
                && headers.iter().try_fold(self.head, follows) == Some(Point::of(commits).head)
                && self.committee.is_certificate(commits)
        });
        headers.retain(|it| {
            commits.is_some() || self.catch_up.wants.contains_key(&Want::Header(it.head))
        });
        commits
            .iter()
            .for_each(|commits| self.certified(commits.clone()));
        for header in headers {
            let len = header.bytes.len() as u64;
            self.catch_up
                .sources
                .answered(self.now_ms, from, len, false);
            self.out.notices.push(Notice::Fetched(header.bytes.len()));
            self.parts.add_header(header, false);
        }
        commits.into_iter().for_each(|commits| self.aim_at(commits));
    }
}
