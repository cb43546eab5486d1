//! Implements `List`, which returns ballots by state, newest first, one page at a time.

use prost::Message as _;
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_node_payments::payments::view::ballot_of;
use quorate_protocol::TxId;
use quorate_protocol::state::ListCursor;
use quorate_protocol::wire::{BallotState, ListRequest, ListResponse};

use crate::service::{Api, MAX_RESPONSE};

const DEFAULT_PAGE: usize = 100;
const LARGEST_PAGE: usize = 1000;

/// How many ballots are rendered in one query of the engine, so that a large page does not
/// delay votes.
const AT_ONCE: usize = 50;

/// How many ids a search scans in one query of the engine, and how many queries it makes.
const SEARCHED: (usize, usize) = (2_000, 10);

/// A checked request.
pub(super) struct Query {
    states: Vec<BallotState>,
    page: usize,
    after: Option<ListCursor>,
    contains: String,
}

impl Query {
    pub(super) fn read(request: ListRequest) -> Result<Self, ApiError> {
        let state = |number: i32| match BallotState::try_from(number) {
            Ok(state) if state != BallotState::Unspecified => Ok(state),
            _ => Err(invalid(
                "states",
                format!("{number} is not a valid ballot state"),
            )),
        };
        let states = request.states.iter().map(|n| state(*n));
        let page = match usize::try_from(request.page_size) {
            Ok(0) => DEFAULT_PAGE,
            Ok(size) if size <= LARGEST_PAGE => size,
            _ => {
                let detail = format!("must be 0 to {LARGEST_PAGE}, not {}", request.page_size);
                return Err(invalid("page_size", detail));
            }
        };
        let after = match &*request.page_token {
            "" => None,
            token => Some(read_token(token).ok_or_else(|| {
                let detail =
                    "is not a token that List returned: start again with an empty page_token";
                invalid("page_token", detail)
            })?),
        };
        if !request.tx_id_contains.is_empty() {
            TxId::new(&request.tx_id_contains).map_err(|error| invalid("tx_id_contains", error))?;
        }
        Ok(Self {
            contains: request.tx_id_contains,
            states: states.collect::<Result<_, _>>()?,
            page,
            after,
        })
    }
}

pub(crate) fn token((opened, tx_id): &ListCursor) -> String {
    hex::encode(format!("{}/{tx_id}", opened.0))
}

pub(crate) fn read_token(token: &str) -> Option<ListCursor> {
    let text = String::from_utf8(hex::decode(token).ok()?).ok()?;
    let (opened, tx_id) = text.split_once('/')?;
    Some((
        std::cmp::Reverse(opened.parse().ok()?),
        TxId::new(tx_id).ok()?,
    ))
}

/// Returns the positions of a page's ballots and, if there may be more, the position after
/// which the next page begins.
async fn places(
    api: &Api,
    query: Query,
) -> Result<(Vec<ListCursor>, Option<ListCursor>), ApiError> {
    let (mut found, mut after) = (Vec::new(), query.after);
    // One more than asked for tells whether there is a next page.
    let limit = if query.contains.is_empty() {
        query.page + 1
    } else {
        SEARCHED.0
    };
    for _ in 0..SEARCHED.1 {
        let (states, from) = (query.states.clone(), after.take());
        let some = api
            .look(move |engine| engine.state().list(&states, from.as_ref(), limit))
            .await?;
        after = some.get(limit - 1).cloned();
        found.extend(
            some.into_iter()
                .filter(|(_, tx_id)| tx_id.as_str().contains(&query.contains)),
        );
        if found.len() > query.page {
            found.truncate(query.page);
            after = found.last().cloned();
            break;
        }
        if after.is_none() {
            break;
        }
    }
    Ok((found, after))
}

/// Answers a request.
pub(super) async fn list(api: &Api, query: Query) -> Result<ListResponse, ApiError> {
    let (places, mut next) = places(api, query).await?;
    let mut response = ListResponse::default();
    let mut last = None;
    let mut bytes = 0;
    'page: for some in places.chunks(AT_ONCE) {
        let wanted = some.to_vec();
        let waits = api.node.reports.waits();
        let ballots = api.look(move |engine| {
            let ballot = |(_, tx_id): &ListCursor| ballot_of(engine, tx_id, waits.as_ref());
            wanted.iter().map(ballot).collect::<Vec<_>>()
        });
        for (place, ballot) in some.iter().zip(ballots.await?) {
            // Skip a ballot that was removed in the meantime.
            let Some(ballot) = ballot else { continue };
            bytes += ballot.encoded_len() + 8;
            if bytes > MAX_RESPONSE && !response.ballots.is_empty() {
                next = last;
                break 'page;
            }
            response.ballots.push(ballot);
            last = Some(place.clone());
        }
    }
    response.next_page_token = next.as_ref().map(token).unwrap_or_default();
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(request: ListRequest) -> &'static str {
        match Query::read(request) {
            Err(ApiError::Invalid { field, .. }) => field,
            _ => panic!("taken"),
        }
    }

    #[test]
    fn tokens_come_back_and_others_do_not() {
        let place = (std::cmp::Reverse(u64::MAX), TxId::new("a:b.c").unwrap());
        assert_eq!(read_token(&token(&place)), Some(place));
        for bad in ["", "zz", "00", &hex::encode("1/"), &hex::encode("x/tx")] {
            assert_eq!(read_token(bad), None, "{bad}");
        }
    }

    #[test]
    fn requests_are_checked() {
        let request = ListRequest::default();
        assert_eq!(Query::read(request.clone()).unwrap().page, DEFAULT_PAGE);
        let states = vec![99];
        assert_eq!(
            field(ListRequest {
                states,
                ..request.clone()
            }),
            "states"
        );
        let states = vec![0];
        assert_eq!(
            field(ListRequest {
                states,
                ..request.clone()
            }),
            "states"
        );
        let page_size = 1001;
        assert_eq!(
            field(ListRequest {
                page_size,
                ..request.clone()
            }),
            "page_size"
        );
        let page_token = "x".to_owned();
        assert_eq!(
            field(ListRequest {
                page_token,
                ..request
            }),
            "page_token"
        );
    }
}
