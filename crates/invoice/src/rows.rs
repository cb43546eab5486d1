//! Matches the rows of a file to the earlier requests under the same id prefix.
//!
//! A derived id contains the payee and the asset as the file spells them. Two copies of a file can
//! therefore have different ids for one payment, and only this matching keeps both from being paid.

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::id;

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

/// How far an earlier request has come. Rows match in this order, so that of two requests for one
/// row, every reading of the file finds the one that is paid or closest to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Progress {
    /// A ballot has used its id.
    Decided,
    /// This trustee has approved it.
    Approved,
    /// It is open.
    Open,
    /// It is open or decided, but may belong to another prefix. No row takes its id.
    Doubtful,
    /// The same, but this trustee has approved it, and so knows of it.
    DoubtfulApproved,
    /// It has ended unpaid. A row takes its id, so that a review shows why it was declined.
    Ended,
}

/// Returns the id that each row must use, and the doubtful request that it may repeat. `earlier` has
/// the oldest requests first. No two rows get the same id.
pub fn match_rows<G: Ord, V: Ord>(
    rows: &[Line<G, V>],
    earlier: &[(Progress, Line<G, V>)],
) -> Vec<(String, Option<String>)> {
    use Progress::{Approved, Decided, Doubtful, DoubtfulApproved, Ended, Open};

    let (mut counts, mut occurrences) = (BTreeMap::new(), Vec::new());
    for row in rows {
        let count = counts.entry(&row.group).or_insert(0);
        // The rows of other accounts are missing here, but count in the ids.
        *count = id::occurrence(&row.id).1.max(*count + 1);
        occurrences.push(*count);
    }
    let (mut found, mut taken) = (vec![None; rows.len()], HashSet::new());
    let passes = [Decided, Approved, Open, Doubtful, DoubtfulApproved, Ended]
        .map(|it| [(it, true), (it, false)]);
    for (progress, is_exact) in passes.into_iter().flatten() {
        let mut alike = BTreeMap::<_, (Vec<usize>, Vec<&str>)>::new();
        for (at, row) in rows.iter().enumerate().filter(|it| found[it.0].is_none()) {
            let key = (&row.group, is_exact.then_some(&row.value));
            alike.entry(key).or_default().0.push(at);
        }
        for (_, it) in earlier.iter().filter(|it| it.0 == progress) {
            // A row with another amount may be a correction, if the file has that many rows.
            let is_reached = counts.get(&it.group) >= Some(&id::occurrence(&it.id).1);
            if let Some((free, ids)) = alike.get_mut(&(&it.group, is_exact.then_some(&it.value)))
                && (is_exact || is_reached)
                && ids.len() < free.len()
                && taken.insert(&*it.id)
            {
                ids.push(&it.id);
            }
        }
        for (free, mut ids) in alike.into_values() {
            let by_id = HashMap::<_, _>::from_iter(free.iter().map(|it| (&*rows[*it].id, *it)));
            let by_place =
                HashMap::<_, _>::from_iter(free.iter().map(|it| (occurrences[*it], *it)));
            let mut give =
                |at: &usize, id| *found[*at].get_or_insert((progress, id)) == (progress, id);
            ids.retain(|id| !by_id.get(id).is_some_and(|at| give(at, *id)));
            ids.retain(|id| {
                !by_place
                    .get(&id::occurrence(id).1)
                    .is_some_and(|at| give(at, *id))
            });
            let mut rest = free.iter();
            ids.retain(|id| !rest.any(|at| give(at, *id)));
        }
    }
    let all = rows.iter().chain(earlier.iter().map(|it| &it.1));
    let (used, mut last) = (
        HashSet::<_>::from_iter(all.map(|it| &it.id)),
        HashMap::new(),
    );
    // Another trustee, with other names, may match a row to one of these. Both would then be paid.
    let rivals = earlier.iter().filter(|it| it.0 == Doubtful);
    let rivals = BTreeMap::from_iter(rivals.map(|(_, it)| ((&it.group, &it.value), &it.id)));
    let ids = rows.iter().zip(found).map(|(row, found)| match found {
        Some((Decided | Approved | Ended, id)) => (id.to_owned(), None),
        Some((Open, id)) => (
            id.to_owned(),
            rivals.get(&(&row.group, &row.value)).copied().cloned(),
        ),
        _ => {
            let (stem, mut id) = (id::occurrence(&row.id).0, row.id.clone());
            // A new row whose id belongs to another row gets the next number.
            while taken.contains(&*row.id) && used.contains(&id) {
                id = format!(
                    "{stem}.{}",
                    last.entry(stem).and_modify(|it| *it += 1).or_insert(2)
                );
            }
            (id, found.map(|it| it.1.to_owned()))
        }
    });
    ids.collect()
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

    fn ids(rows: &[Line<(), u32>], earlier: &[(Progress, Line<(), u32>)]) -> Vec<String> {
        match_rows(rows, earlier)
            .into_iter()
            .map(|it| it.0)
            .collect()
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
