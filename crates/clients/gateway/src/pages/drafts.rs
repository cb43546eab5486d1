//! Gives each review and each result an address, so that it survives Back and a new sign-in.
//!
//! A file or a thousand ticks do not fit into a URL, so the gateway keeps them in memory. Opening
//! such an address signs nothing. Programs get their answers at once, without a redirect.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Bytes;
use axum::extract::{FromRequest, Request};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};
use parking_lot::Mutex;

use super::{field, upload};
use crate::access::{self, Named, Site, new_token};
use crate::api::Pairs;
use crate::error::Problem;
use crate::node::Caller;

const LIFETIME: Duration = Duration::from_secs(24 * 3_600);
const MOST_BYTES: usize = 48 << 20;

/// What a small draft counts as, which bounds the number of drafts.
const LEAST_BYTES: usize = 16 << 10;

#[derive(Clone)]
pub(super) enum Content {
    /// The content type and the body of a form.
    Form(String, Bytes),
    /// The title and the content of a page.
    Result(String, Markup),
}

struct Draft {
    owner: String,
    url: String,
    made: Instant,
    content: Content,
}

/// All drafts, oldest first.
#[derive(Default)]
pub(super) struct Drafts(Mutex<Vec<Draft>>);

impl Drafts {
    /// The caller who uses the most memory makes room, so that nobody pushes out a colleague's work.
    fn add(&self, draft: Draft) {
        let mut all = self.0.lock();
        all.retain(|it| it.made.elapsed() < LIFETIME);
        all.push(draft);
        let size = |it: &Draft| match &it.content {
            Content::Form(kind, body) => LEAST_BYTES.max(kind.len() + body.len()),
            Content::Result(_, main) => LEAST_BYTES.max(main.0.capacity()),
        };
        let mut used = HashMap::<String, usize>::new();
        for it in &*all {
            *used.entry(it.owner.clone()).or_default() += size(it);
        }
        while used.values().sum::<usize>() > MOST_BYTES
            && let Some((owner, bytes)) = used.iter_mut().max_by_key(|it| *it.1)
            && let Some(at) = all.iter().position(|it| it.owner == *owner)
        {
            *bytes -= size(&all.remove(at));
        }
    }

    fn find(&self, owner: &str, url: &str) -> Option<Content> {
        let all = self.0.lock();
        let found = all.iter().find(|it| it.owner == owner && it.url == url)?;
        (found.made.elapsed() < LIFETIME).then(|| found.content.clone())
    }
}

/// What a request has posted, or what its address stands for.
pub(super) struct Visit {
    drafts: Arc<Drafts>,
    owner: String,
    /// The address, relative to the pages of all accounts.
    url: String,
    pub(super) is_browser: bool,
    pub(super) content: Option<Content>,
}

impl FromRequest<Arc<Site>> for Visit {
    type Rejection = Problem;

    async fn from_request(request: Request, site: &Arc<Site>) -> Result<Self, Problem> {
        let (known, headers) = (request.extensions(), request.headers());
        let text = |name| access::text(headers, name).unwrap_or_default();
        let caller = known.get::<Arc<Caller>>().ok_or_else(gone)?;
        let drafts = known.get::<Arc<Drafts>>().cloned().ok_or_else(gone)?;
        // A person and a token can have the same name.
        let is_person = caller.nodes.iter().any(|it| it.person.is_some());
        let owner = format!("{is_person} {}", caller.name);
        let url = format!(
            ".{}",
            known.get::<Named>().map_or(request.uri(), |it| &it.uri)
        );
        let is_browser =
            headers.contains_key("sec-fetch-site") || text(header::ACCEPT).contains("xhtml");
        let kind = text(header::CONTENT_TYPE).to_owned();
        let content = if !request.method().is_safe() {
            let body = Bytes::from_request(request, site)
                .await
                .map_err(Problem::invalid)?;
            // The copy releases the connection's larger buffer.
            Some(Content::Form(kind, Bytes::copy_from_slice(&body)))
        } else if url.contains("?draft=") {
            Some(drafts.find(&owner, &url).ok_or_else(gone)?)
        } else {
            None
        };
        Ok(Self {
            drafts,
            owner,
            url,
            is_browser,
            content,
        })
    }
}

pub(super) fn gone() -> Problem {
    let why = "this page is no longer kept, or belongs to a colleague. Whatever you have confirmed still counts, and Payments shows it";
    Problem::new(StatusCode::GONE, "DRAFT_GONE", why)
}

impl Visit {
    /// Keeps something under a new address with this request's path, and leads there.
    pub(super) fn keep(&self, content: Content) -> Result<Redirect, Problem> {
        let path = self.url.split('?').next().unwrap_or_default();
        let url = format!("{path}?draft={}", new_token().map_err(Problem::internal)?);
        let way = Redirect::to(&format!("./{}", url.rsplit('/').next().unwrap_or_default()));
        let (owner, made) = (self.owner.clone(), Instant::now());
        self.drafts.add(Draft {
            owner,
            url,
            made,
            content,
        });
        Ok(way)
    }

    pub(super) fn read(&self) -> Sent {
        let (form, file) = match &self.content {
            Some(Content::Form(kind, body)) => fields(kind, body),
            _ => (
                decode(self.url.split_once('?').unwrap_or_default().1.as_bytes()),
                None,
            ),
        };
        let has_address = self.url.contains("?draft=");
        Sent {
            kept: (has_address && file.is_some()).then(|| self.url.clone()),
            form,
            file,
            url: self.content.as_ref().map(|_| self.url.clone()),
            is_browser: self.is_browser,
        }
    }

    /// Reads a form, which may name the draft with its file in place of sending that file again.
    fn read_with_file(&self) -> Result<Sent, Problem> {
        let mut sent = self.read();
        let kept = sent.get("kept").to_owned();
        if !kept.is_empty() && sent.file.as_ref().is_none_or(Bytes::is_empty) {
            let Some(Content::Form(kind, body)) = self.drafts.find(&self.owner, &kept) else {
                return Err(gone());
            };
            sent.file = fields(&kind, &body).1;
            sent.kept = Some(kept);
        }
        Ok(sent)
    }
}

fn decode(bytes: &[u8]) -> Pairs {
    serde_urlencoded::from_bytes(bytes).unwrap_or_default()
}

/// The fields of a form, and its file.
fn fields(kind: &str, body: &Bytes) -> (Pairs, Option<Bytes>) {
    if !kind.starts_with("multipart/") {
        return (decode(body), None);
    }
    let mut parts = upload::parts(kind, body);
    let file = parts.remove("file").map(|file| body.slice_ref(file));
    let text = |(name, bytes)| (name, String::from_utf8_lossy(bytes).trim().to_owned());
    (parts.into_iter().map(text).collect(), file)
}

/// A form that asks for a review. A browser that posts one is first led to the form's address.
#[derive(Default)]
pub(super) struct Sent {
    pub(super) form: Pairs,
    pub(super) file: Option<Bytes>,
    /// The address. Without one, nothing was sent, and the fields are those of a link.
    pub(super) url: Option<String>,
    /// The address of the draft that has the file.
    pub(super) kept: Option<String>,
    /// Whether a person has sent it, and not a program.
    pub(super) is_browser: bool,
}

impl FromRequest<Arc<Site>> for Sent {
    type Rejection = Response;

    async fn from_request(request: Request, site: &Arc<Site>) -> Result<Self, Response> {
        let is_posted = !request.method().is_safe();
        let visit = Visit::from_request(request, site).await;
        let mut visit = visit.map_err(IntoResponse::into_response)?;
        match visit.content.take_if(|_| is_posted && visit.is_browser) {
            Some(content) => Err(visit.keep(content).into_response()),
            None => visit.read_with_file().map_err(IntoResponse::into_response),
        }
    }
}

impl Sent {
    pub(super) fn get(&self, name: &str) -> &str {
        field(&self.form, name)
    }

    /// The hidden fields with which the next step's form sends all of this again.
    pub(super) fn carried(&self) -> Markup {
        html! {
            @for (name, value) in self.form.iter().filter(|(name, _)| name != "kept") {
                input type="hidden" name=(name) value=(value);
            }
            @if let Some(kept) = &self.kept { input type="hidden" name="kept" value=(kept); }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_draft_is_private_and_a_flood_drops_only_its_senders_drafts() {
        let (drafts, body) = (Drafts::default(), Bytes::from(vec![0; MOST_BYTES / 4]));
        for (at, owner) in ["ann", "ben", "ben", "ben", "ben"].into_iter().enumerate() {
            let content = Content::Form(String::new(), body.clone());
            drafts.add(Draft {
                owner: owner.into(),
                url: at.to_string(),
                made: Instant::now(),
                content,
            });
        }
        let found = [("ann", "0"), ("ben", "0"), ("ben", "1"), ("ben", "4")];
        assert_eq!(
            found.map(|(owner, url)| drafts.find(owner, url).is_some()),
            [true, false, false, true]
        );
    }
}
