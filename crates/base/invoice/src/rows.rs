//! Matches the rows of a file to the earlier requests under the same id prefix.
//!
//! A derived id contains the payee and the asset as the file spells them. Two copies of a file can
//! therefore have different ids for one payment, and only this matching keeps both from being paid.
//!
//! Any trustee can request any id. A row therefore takes only an id that this node would derive for a
//! row of this very file. Every other match is a [`Guess`], about which a person decides.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};

use crate::id::{self, Prefix};

/// A row or an earlier request. `G` identifies its payee and asset, and `V` all that it pays.
#[derive(Clone, Debug)]
pub struct Line<G, V> {
    /// Its id.
    pub id: String,
    /// Only lines of one group can match.
    pub group: G,
    /// Lines with equal values match first.
    pub value: V,
}

/// How far an earlier request has come. Rows match in this order, so that of two spellings of one
/// row, every reading of the file finds the one that is paid or closest to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Progress {
    /// A ballot has used its id.
    Decided,
    /// This trustee has approved it.
    Approved,
    /// It is open.
    Open,
    /// It has ended unpaid. A row takes its id, so that a review shows why it was declined.
    Ended,
}

/// The stages of a request that is paid or can still be paid.
const LIVE: [Progress; 3] = [Progress::Decided, Progress::Approved, Progress::Open];

/// An earlier request whose id begins with the file's prefix.
#[derive(Clone, Debug)]
pub struct Earlier<G, V> {
    /// What it pays.
    pub line: Line<G, V>,
    /// How far it has come.
    pub progress: Progress,
    /// Whether its id was derived from the prefix.
    pub prefix: Prefix,
    /// Whether this trustee has made it.
    pub is_own: bool,
    /// Whether this trustee has approved it, and so knows of it.
    pub is_approved: bool,
}

/// An open or decided request that may be a row's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guess {
    /// Its id.
    pub id: String,
    /// Whether an approver may take it for the row, because it is open, pays exactly the row's value,
    /// and probably has the same prefix.
    pub is_approvable: bool,
}

/// What is found for one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Match {
    /// The row's id. No two rows get the same.
    pub id: String,
    /// Whether that id is open or decided.
    pub is_requested: bool,
    /// A request that may be the row's, if no certain one has its value.
    pub guess: Option<Guess>,
    /// A second request with the value of the row's open one, which another trustee may approve instead.
    pub rival: Option<String>,
}

/// Whether a request must have a row's value in order to match it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Amount {
    Same,
    Any,
}

struct Matcher<'a, G, V> {
    rows: &'a [Line<G, V>],
    /// The place of each row among those of its group, from 1 on.
    places: Vec<u64>,
    /// How many rows each group has.
    counts: BTreeMap<&'a G, u64>,
    /// Whether each row's own id is open or decided with the row's value.
    has_own_request: Vec<bool>,
    /// The certain request of each row.
    found: Vec<Option<&'a Earlier<G, V>>>,
    /// The ids that rows have taken.
    taken: HashSet<&'a str>,
}

/// Matches each row. `earlier` has the oldest requests first.
pub fn match_rows<G: Ord, V: Ord>(rows: &[Line<G, V>], earlier: &[Earlier<G, V>]) -> Vec<Match> {
    let mut matcher = Matcher::new(rows);
    let derived = Vec::from_iter(
        earlier
            .iter()
            .filter(|request| request.prefix == Prefix::Same),
    );
    matcher.match_one_spelling(&derived);
    matcher.match_any_spelling(&derived);
    let guesses = matcher.guesses(earlier);

    // Another trustee, with other names, may match a row to one of these. Both would then be paid.
    let rivals = earlier.iter().filter(|request| {
        request.prefix == Prefix::Doubtful
            && request.progress != Progress::Ended
            && !request.is_approved
    });
    let rivals = BTreeMap::from_iter(rivals.map(|request| {
        let Line { id, group, value } = &request.line;
        ((group, value), id)
    }));
    let mut matches = Vec::with_capacity(rows.len());
    for (at, (id, guess)) in matcher.ids().into_iter().zip(guesses).enumerate() {
        let progress = matcher.found[at].map(|request| request.progress);
        let rival = match (progress, &guess) {
            (Some(Progress::Open), None) => rivals.get(&(&rows[at].group, &rows[at].value)),
            _ => None,
        };
        matches.push(Match {
            id,
            is_requested: progress.is_some_and(|progress| progress != Progress::Ended),
            guess,
            rival: rival.map(|id| (*id).clone()),
        });
    }
    matches
}

impl<'a, G: Ord, V: Ord> Matcher<'a, G, V> {
    fn new(rows: &'a [Line<G, V>]) -> Self {
        let mut counts = BTreeMap::new();
        let mut places = Vec::with_capacity(rows.len());
        for row in rows {
            let count = counts.entry(&row.group).or_insert(0);
            // The rows of other accounts are missing here, but count in the ids.
            *count = id::occurrence(&row.id).1.max(*count + 1);
            places.push(*count);
        }
        Self {
            rows,
            places,
            counts,
            has_own_request: vec![false; rows.len()],
            found: vec![None; rows.len()],
            taken: HashSet::new(),
        }
    }

    /// Whether the file has enough rows for the number at the end of a request's id.
    fn reaches(&self, request: &Earlier<G, V>) -> bool {
        self.counts.get(&request.line.group) >= Some(&id::occurrence(&request.line.id).1)
    }

    /// Where all live requests for a payee have one spelling, no two of them are the same row. A row
    /// then keeps the request with its value, whatever has become of the payee's other rows.
    fn match_one_spelling(&mut self, derived: &[&'a Earlier<G, V>]) {
        let mut live = derived.to_vec();
        live.retain(|request| request.progress != Progress::Ended);
        let mut stems = BTreeMap::<_, HashSet<_>>::new();
        for request in &live {
            let stem = id::occurrence(&request.line.id).0;
            stems.entry(&request.line.group).or_default().insert(stem);
        }
        live.retain(|request| stems[&request.line.group].len() == 1);

        let rows = self.rows;
        let by_id = HashMap::<_, _>::from_iter(rows.iter().map(|row| row.id.as_str()).zip(0..));
        let row_of = |request: &Earlier<G, V>| -> Option<usize> {
            let at: usize = *by_id.get(request.line.id.as_str())?;
            (rows[at].value == request.line.value).then_some(at)
        };
        for &request in &live {
            if let Some(at) = row_of(request) {
                self.found[at] = Some(request);
                self.taken.insert(&request.line.id);
            }
        }

        // This trustee's own longer file may have given a row a higher number. But if the row's own id
        // has ended with its value, then the request with the higher number may be a second payment.
        let ended = derived
            .iter()
            .copied()
            .filter(|request| request.progress == Progress::Ended && row_of(request).is_some());
        let ended = ended.map(|request| (&request.line.group, &request.line.value));
        let ended = BTreeSet::from_iter(ended);
        live.retain(|request| {
            let has_ended_twin = ended.contains(&(&request.line.group, &request.line.value));
            self.reaches(request) || request.is_own && !has_ended_twin
        });
        for progress in LIVE {
            self.pass(&live, progress, Amount::Same);
        }
    }

    fn match_any_spelling(&mut self, derived: &[&'a Earlier<G, V>]) {
        let mut reached = derived.to_vec();
        reached.retain(|request| self.reaches(request));
        let live = reached
            .iter()
            .filter(|request| request.progress != Progress::Ended);
        let live = BTreeSet::from_iter(live.map(|request| (&request.line.id, &request.line.value)));
        for (at, row) in self.rows.iter().enumerate() {
            self.has_own_request[at] = live.contains(&(&row.id, &row.value));
        }
        for progress in LIVE.into_iter().chain([Progress::Ended]) {
            self.pass(&reached, progress, Amount::Same);
            // A row with another amount may be a correction.
            self.pass(&reached, progress, Amount::Any);
        }
    }

    /// Gives the requests of one stage to the rows that have none yet.
    fn pass(&mut self, requests: &[&'a Earlier<G, V>], progress: Progress, amount: Amount) {
        let rows = self.rows;
        let key =
            |line: &'a Line<G, V>| (&line.group, (amount == Amount::Same).then_some(&line.value));
        let mut alike = BTreeMap::<_, (Vec<usize>, Vec<&'a Earlier<G, V>>)>::new();
        for at in (0..rows.len()).filter(|at| self.found[*at].is_none()) {
            // Only another spelling with the same value can take a row from its own request.
            let keeps_own = self.has_own_request[at] && !self.taken.contains(&*rows[at].id);
            if amount == Amount::Same || !keeps_own {
                alike.entry(key(&rows[at])).or_default().0.push(at);
            }
        }
        for &request in requests {
            if request.progress == progress
                && let Some((free, chosen)) = alike.get_mut(&key(&request.line))
                && chosen.len() < free.len()
                && self.taken.insert(&request.line.id)
            {
                chosen.push(request);
            }
        }
        for (free, mut chosen) in alike.into_values() {
            let by_id = HashMap::<_, _>::from_iter(free.iter().map(|at| (&*rows[*at].id, *at)));
            let by_place =
                HashMap::<_, _>::from_iter(free.iter().map(|at| (self.places[*at], *at)));
            chosen.retain(|request| !self.give(by_id.get(&*request.line.id), request));
            chosen.retain(|request| {
                let place = id::occurrence(&request.line.id).1;
                !self.give(by_place.get(&place), request)
            });
            let mut rest = free.iter();
            chosen.retain(|request| !rest.any(|at| self.give(Some(at), request)));
        }
    }

    /// Gives a request to a row, unless that row has one.
    fn give(&mut self, row: Option<&usize>, request: &'a Earlier<G, V>) -> bool {
        let Some(slot @ None) = row.map(|at| &mut self.found[*at]) else {
            return false;
        };
        *slot = Some(request);
        true
    }

    /// Offers each live request that no row has taken to one row that it may pay.
    fn guesses(&self, earlier: &'a [Earlier<G, V>]) -> Vec<Option<Guess>> {
        let mut left = Vec::from_iter(earlier.iter().filter(|request| {
            request.progress != Progress::Ended && !self.taken.contains(&*request.line.id)
        }));
        left.sort_by_key(|request| (request.progress, request.prefix == Prefix::Doubtful));
        let mut guesses = vec![None; self.rows.len()];
        let mut offered = HashSet::new();
        for amount in [Amount::Same, Amount::Any] {
            let key = |line: &'a Line<G, V>| {
                (&line.group, (amount == Amount::Same).then_some(&line.value))
            };
            let mut waiting = BTreeMap::<_, VecDeque<usize>>::new();
            for (at, row) in self.rows.iter().enumerate() {
                let live = self.found[at].filter(|request| request.progress != Progress::Ended);
                let is_settled = live.is_some_and(|request| {
                    amount == Amount::Any || request.line.value == row.value
                });
                if !is_settled && guesses[at].is_none() {
                    waiting.entry(key(row)).or_default().push_back(at);
                }
            }
            for &request in &left {
                let is_open = request.progress != Progress::Decided;
                // The comparison with the trustee's own run names such a request as dropped.
                let is_dropped = amount == Amount::Any
                    && is_open
                    && request.is_own
                    && request.prefix == Prefix::Same;
                if is_dropped || offered.contains(&request.line.id) {
                    continue;
                }
                let Some(at) = waiting
                    .get_mut(&key(&request.line))
                    .and_then(VecDeque::pop_front)
                else {
                    continue;
                };
                let is_used = self.found[at].is_some_and(|own| own.progress == Progress::Decided);
                offered.insert(&request.line.id);
                guesses[at] = Some(Guess {
                    id: request.line.id.clone(),
                    is_approvable: amount == Amount::Same
                        && is_open
                        && !is_used
                        && request.prefix != Prefix::Doubtful,
                });
            }
        }
        guesses
    }

    /// The id of each row. A new row whose own id belongs to another row gets the first number that no
    /// row of this file has, so that the same file finds it again.
    fn ids(&self) -> Vec<String> {
        let new_rows = self.rows.iter().zip(&self.found);
        let new_rows = new_rows.filter(|(_, found)| found.is_none());
        let kept = HashSet::<_>::from_iter(new_rows.map(|(row, _)| row.id.as_str()));
        let mut last_numbers = HashMap::new();
        let mut ids = Vec::with_capacity(self.rows.len());
        for (row, found) in self.rows.iter().zip(&self.found) {
            let mut id = found.map_or(&row.id, |request| &request.line.id).clone();
            if found.is_none() && self.taken.contains(&*id) {
                let stem = id::occurrence(&row.id).0;
                let number = last_numbers.entry(stem).or_insert(0);
                while self.taken.contains(&*id) || kept.contains(&*id) {
                    *number += 1;
                    id = id::numbered(stem, *number);
                }
            }
            ids.push(id);
        }
        ids
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each digit of `code` in base 4 chooses one of two spellings and one of two amounts.
    fn file(code: u32, len: u32) -> Vec<Line<(), u32>> {
        let mut counts = [0, 0];
        let row = |at| {
            let digit: u32 = code >> (2 * at);
            let spelling = digit as usize % 2;
            counts[spelling] += 1;
            let id = format!("m-{spelling}-eth.{}", counts[spelling]).replace(".1", "");
            Line {
                id,
                group: (),
                value: digit / 2 % 2,
            }
        };
        (0..len).map(row).collect()
    }

    fn files() -> impl Iterator<Item = Vec<Line<(), u32>>> {
        (1..=3).flat_map(|len| (0..4_u32.pow(len)).map(move |code| file(code, len)))
    }

    fn own(progress: Progress, line: Line<(), u32>) -> Earlier<(), u32> {
        Earlier {
            line,
            progress,
            prefix: Prefix::Same,
            is_own: true,
            is_approved: false,
        }
    }

    fn ids(rows: &[Line<(), u32>], earlier: &[(Progress, Line<(), u32>)]) -> Vec<String> {
        let earlier = earlier.iter().cloned();
        let earlier = Vec::from_iter(earlier.map(|(progress, line)| own(progress, line)));
        Vec::from_iter(match_rows(rows, &earlier).into_iter().map(|found| found.id))
    }

    /// Rows are written as `ID=AMOUNT`. An earlier request also has its stage and its maker. The result
    /// has each row's id, and its guess after `?`, or after `!` if it is approvable.
    fn told(rows: &str, earlier: &str) -> String {
        let line = |text: &str| {
            let (id, value) = text.split_once('=').unwrap();
            Line {
                id: id.to_owned(),
                group: (),
                value: value.parse::<u32>().unwrap(),
            }
        };
        let request = |text: &str| {
            let words = Vec::from_iter(text.split(' '));
            let progress = match words[1] {
                "paid" => Progress::Decided,
                "open" => Progress::Open,
                _ => Progress::Ended,
            };
            Earlier {
                prefix: match words[0].starts_with("deposit") {
                    true => Prefix::OtherName,
                    false => Prefix::Same,
                },
                is_own: words[2] == "own",
                ..own(progress, line(words[0]))
            }
        };
        let rows = Vec::from_iter(rows.split(' ').map(line));
        let earlier = Vec::from_iter(earlier.split(", ").map(request));
        let tell = |found: Match| match found.guess {
            None => found.id,
            Some(guess) if guess.is_approvable => format!("{}!{}", found.id, guess.id),
            Some(guess) => format!("{}?{}", found.id, guess.id),
        };
        Vec::from_iter(match_rows(&rows, &earlier).into_iter().map(tell)).join(" ")
    }

    #[test]
    fn no_other_trustee_steers_a_row_and_every_other_match_is_a_guess() {
        for (rows, earlier, expected) in [
            ("a=5", "deposit=5 paid other", "a?deposit"),
            ("a=6", "deposit=5 paid other", "a?deposit"),
            ("a=5", "deposit=5 paid other, a=5 open own", "a"),
            ("a=5", "deposit=5 open other", "a!deposit"),
            ("a=5", "deposit=5 ended other", "a"),
            ("a=8", "a.9=8 ended other", "a"),
            ("a=8", "a.9=8 paid other", "a?a.9"),
            ("a=9", "a=8 paid own, a.2=9 open other", "a?a.2"),
            ("a=5 a.2=7", "a=5 open own, a.2=5 paid other", "a a.2"),
            ("a=1 a.2=2", "a=2 open own, a.3=1 ended other", "a.2 a"),
            // `b` is a second spelling of `a`.
            ("a=5", "b=7 paid other, a=5 open own", "a"),
            ("a=5", "b=7 paid own, a=5 open other", "a"),
            ("a=5", "a=5 open own, b=5 paid other", "b"),
            ("a=5", "a=5 ended own, b=7 paid other", "b"),
            // Two equal rents, of which only the second is paid.
            ("a=5", "a=5 ended own, a.2=5 paid own", "a?a.2"),
            // A part of the trustee's own file.
            ("a=2", "a=1 paid own, a.2=2 open own", "a.2"),
            ("a=2", "a=1 open other, a.2=2 open other", "a!a.2"),
            ("a=4", "a=1 ended own, a.2=3 paid own", "a?a.2"),
        ] {
            assert_eq!(told(rows, earlier), expected, "{rows} after {earlier}");
        }
    }

    #[test]
    fn any_two_files_together_pay_as_many_rows_as_the_longer_one_has() {
        for (first, second) in files().flat_map(|a| files().map(move |b| (a.clone(), b))) {
            let paid = Vec::from_iter(first.iter().map(|it| (Progress::Decided, it.clone())));
            let ids = ids(&second, &paid);
            assert_eq!(HashSet::<_>::from_iter(&ids).len(), second.len());
            let all = HashSet::<_>::from_iter(ids.iter().chain(first.iter().map(|it| &it.id)));
            assert_eq!(
                all.len(),
                first.len().max(second.len()),
                "{first:?} {second:?}"
            );
        }
    }

    #[test]
    fn a_copy_in_another_spelling_finds_each_amount_however_far_the_requests_are() {
        let states = [
            Progress::Decided,
            Progress::Approved,
            Progress::Open,
            Progress::Ended,
        ];
        for (first, code) in files().flat_map(|it| (0..64).map(move |code| (it.clone(), code))) {
            let states = (0..).map(|at| states[(code >> (2 * at)) % 4]);
            let earlier = Vec::from_iter(states.zip(first.clone()));
            let own = Vec::from_iter(first.iter().map(|it| it.id.clone()));
            assert_eq!((&ids(&first, &earlier), &ids(&first, &[])), (&own, &own));
            let values = Vec::from_iter(first.iter().map(|it| it.value));
            for copy in files().filter(|it| it.iter().map(|it| &it.value).eq(&values)) {
                let value = |id| first.iter().find(|it| it.id == id).unwrap().value;
                assert_eq!(
                    Vec::from_iter(ids(&copy, &earlier).into_iter().map(value)),
                    values
                );
            }
        }
    }

    #[test]
    fn of_two_requests_for_one_row_every_copy_finds_the_same() {
        let (one, other) = (file(0, 1), file(1, 1));
        for (later, expected) in [
            (Progress::Open, "m-0-eth"),
            (Progress::Approved, "m-1-eth"),
            (Progress::Decided, "m-1-eth"),
        ] {
            let earlier = [(Progress::Open, one[0].clone()), (later, other[0].clone())];
            assert_eq!(
                [ids(&one, &earlier), ids(&other, &earlier)],
                [[expected]; 2]
            );
        }
    }
}
