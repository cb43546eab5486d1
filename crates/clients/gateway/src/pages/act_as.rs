//! Lets the user of `quorate dev` act as each trustee, so that one person can finish a payment.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use axum::{Extension, Form};
use maud::{Markup, html};
use quorate_protocol::reasons;

use super::{field, sign_in};
use crate::access::Site;
use crate::api::Pairs;
use crate::error::Problem;
use crate::node::Caller;

/// The buttons that switch to another trustee. `next` is the path that the browser then opens.
pub(super) fn form(trustees: &[String], current: &str, root: &str, next: &str) -> Markup {
    html! {
        form #act-as .notice.open method="post" action={ (root) "act-as" } {
            p {
                "A payment needs the approval of several trustees. This is a test cluster, so you can act as each of them. You are "
                b { (current) } " now."
            }
            input type="hidden" name="next" value=(next);
            @for name in trustees.iter().filter(|name| *name != current) {
                button .quiet name="trustee" value=(name) { "Act as " (name) }
            }
        }
    }
}

/// Signs the browser in as another trustee.
pub(super) async fn switch(
    State(site): State<Arc<Site>>,
    Extension(caller): Extension<Arc<Caller>>,
    Form(form): Form<Pairs>,
) -> Result<Response, Problem> {
    let wanted = field(&form, "trustee");
    let mut trustees = site.access.trustees_for(&caller).iter();
    let Some(trustee) = trustees.find(|trustee| trustee.name == wanted) else {
        let why = "there is nothing at this path";
        return Err(Problem::new(
            StatusCode::NOT_FOUND,
            reasons::NO_SUCH_ROUTE,
            why,
        ));
    };
    sign_in::start_session(&site, trustee, field(&form, "next"))
}
