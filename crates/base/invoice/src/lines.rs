//! Divides a payment into the lines that both the export and the account statement show.

use quorate_protocol::wire::{CallReview, Movement, Payment};

/// One movement, or a call that has none.
#[derive(Clone, Debug)]
pub struct Line<'a> {
    /// The money that has left, and its position among the payment's movements.
    pub movement: Option<(usize, &'a Movement)>,
    /// The call that names it, unless the payment is a plain one.
    pub call: Option<&'a CallReview>,
    /// A human-readable description.
    pub description: String,
}

/// The lines of a payment. There is at least one, and no movement is in two.
pub fn of(payment: &Payment) -> Vec<Line<'_>> {
    let (is_batch, whole) = (payment.gas > 0, &payment.description);
    // An amount that is too large to be counted must not enter any sum.
    let is_counted =
        |it: &(usize, &Movement)| it.1.amount.replace('.', "").parse() != Ok(u128::MAX);
    let line = |movement, call, description| Line {
        movement,
        call,
        description,
    };
    let (mut lines, mut left) = (
        Vec::new(),
        Vec::from_iter(payment.movements.iter().enumerate().filter(is_counted)),
    );
    for call in &payment.calls {
        let mut words = format!("call {} of a batch: {}", call.number, call.description);
        if !is_batch {
            words.clone_from(whole);
        } else if !call.claim.is_empty() {
            words += &format!(" (unverified: {})", call.claim);
        }
        let mut own = left.extract_if(.., |it| !is_batch || it.1.call == call.number);
        let own = [own.next()].into_iter().chain(own.map(Some));
        lines.extend(own.map(|it| line(it, Some(call), words.clone())));
    }
    lines.extend(
        left.into_iter()
            .map(|it| match it.1.payee == payment.payee {
                true => line(Some(it), None, whole.clone()),
                false => line(
                    Some(it),
                    None,
                    format!("moved by a contract during: {whole}"),
                ),
            }),
    );
    if lines.is_empty() {
        lines.push(line(None, None, whole.clone()));
    }
    lines
}
