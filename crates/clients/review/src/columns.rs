//! Decides which choice of columns a person is offered for a file, and whether they must confirm it.
//!
//! A choice is remembered only after a request or an approval has used it. The two are remembered
//! apart, because an approver's comparison is worthless if it repeats the requester's mistake.

use quorate_client::Error;
use quorate_protocol::wire::{
    GetAddressBookRequest, GetCallerRequest, GetColumnChoiceRequest, GetUsedColumnsRequest,
    RequestAct, SaveUsedColumnsRequest, UsedColumns,
};
use quorate_sheet::{Choice, Options, Preview};

use crate::plan::Plan;
use crate::session::{Session, is_unknown_method};

/// How far a choice can be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    /// The headings say it.
    Headings,
    /// The trustee has used it for an earlier file with this header and no other numbers.
    Used,
    /// It is only likely, and no file is read by it until a person has confirmed it.
    Likely,
}

/// The choice that a person is offered.
pub struct Offer {
    /// It has no amount if several columns could be the amount and nobody has chosen among them.
    pub choice: Choice,
    /// Where it comes from.
    pub basis: Basis,
}

fn has_ids(choice: &Choice) -> bool {
    choice.contains(&Some("id")) || choice.contains(&Some("invoice"))
}

impl Session<'_> {
    /// The choice that an act has used before, and whether the file has no numbers in other columns.
    async fn used_columns(self, preview: &Preview, act: RequestAct) -> Option<(Choice, bool)> {
        let wanted = GetUsedColumnsRequest {
            headings: preview.headings.clone(),
            act: act.into(),
        };
        // An older node remembers nothing, and the review reports any other failure.
        let used = self.client.get_used_columns(wanted).await.ok()?.used?;
        let choice = preview.choice(&used.columns)?;
        let mut now = preview.amount_candidates(&choice).into_iter();
        let is_alike = now.all(|figures| used.with_numbers.contains(&(figures.column as u32)));
        Some((choice, is_alike))
    }

    /// Release 0.3.0 remembered a choice after a mere review, and had guessed its amount.
    async fn unconfirmed_columns(self, preview: &Preview) -> Option<Choice> {
        let headings = preview.headings.clone();
        let found = self
            .client
            .get_column_choice(GetColumnChoiceRequest { headings });
        preview.choice(&found.await.ok()?.columns)
    }

    /// What to offer a person who means to request or to approve a file.
    pub async fn offer_columns(
        self,
        preview: &Preview,
        options: &Options,
        act: RequestAct,
    ) -> Result<Offer, Error> {
        let read = preview.read_by(options);
        let used = self.used_columns(preview, act).await;
        let earlier = match &used {
            Some((choice, _)) => Some(choice.clone()),
            None => self.unconfirmed_columns(preview).await,
        };
        let offer = |choice, basis| Ok(Offer { choice, basis });
        if preview.is_certain && earlier.as_ref().is_none_or(|choice| *choice == read) {
            return offer(read, Basis::Headings);
        }
        if let Some((choice, true)) = used {
            // Another file with these headings may need its ids, so that no invoice is paid twice.
            return match has_ids(&read) && !has_ids(&choice) {
                true => offer(choice, Basis::Likely),
                false => offer(choice, Basis::Used),
            };
        }
        let book = self
            .client
            .get_address_book(GetAddressBookRequest::default());
        let likely = preview.likely(options, &book.await?);
        match earlier {
            Some(earlier) => offer(preview.revised(earlier, &likely, options), Basis::Likely),
            None => offer(likely, Basis::Likely),
        }
    }

    /// Has the node remember the columns that an act has used.
    pub async fn remember_columns(self, used: SaveUsedColumnsRequest) -> Result<(), Error> {
        match self.client.save_used_columns(used).await {
            Err(error) if is_unknown_method(&error) => Ok(()),
            answer => answer.map(drop),
        }
    }
}

impl Plan {
    /// Notes the columns for [`Session::remember_columns`]. An approver who has requested the rows has
    /// only repeated the requester's choice, which colleagues must not inherit.
    pub async fn note_columns(
        &mut self,
        session: Session<'_>,
        used: Option<&SaveUsedColumnsRequest>,
    ) {
        let Some(used) = used else { return };
        let mut makers = self
            .entries
            .iter()
            .map(|it| &it.payment.requested_by_person);
        let is_independent = used.act() != RequestAct::Approve || {
            let caller = session.client.get_caller(GetCallerRequest {}).await;
            caller.is_ok_and(|caller| makers.all(|maker| *maker != caller.name))
        };
        self.columns = is_independent.then(|| used.clone());
    }
}

/// What [`Session::remember_columns`] takes once the act is done.
pub fn used_columns(preview: &Preview, choice: &Choice, act: RequestAct) -> SaveUsedColumnsRequest {
    let names = choice
        .iter()
        .map(|name| name.unwrap_or_default().to_owned());
    let positions = preview.figures.iter().map(|figures| figures.column as u32);
    SaveUsedColumnsRequest {
        headings: preview.headings.clone(),
        act: act.into(),
        used: Some(UsedColumns {
            columns: names.collect(),
            with_numbers: positions.collect(),
        }),
    }
}
