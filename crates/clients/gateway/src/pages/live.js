// Asks every few seconds whether the page has changed, and replaces the parts with data-live.

import { changed, restore } from "./controls.js";

const stale = document.getElementById("stale");
const timings = performance.getEntriesByType("navigation")[0]?.serverTiming;
let tag = `"${timings?.find((it) => it.name === "etag")?.description}"`;
let [seen, used, bytes] = [new Date(), Date.now(), 0];

const hasUnkept = (part) => changed(part).some((it) => !it.form?.dataset.keep);

/** Returns false if the person is using the part. @param {HTMLElement} part @param {HTMLElement} next */
function replace(part, next) {
  const folds = next.querySelectorAll("details");
  part.querySelectorAll("details").forEach((it, at) => folds[at]?.toggleAttribute("open", it.open));
  if (part.isEqualNode(next)) return true;
  const selection = getSelection();
  const isCopied = !selection.isCollapsed && selection.containsNode(part, true);
  if (isCopied || hasUnkept(part) || part.matches(":active") || part.querySelector("[aria-busy=true]")) return false;
  if (next.dataset.spoken !== part.dataset.spoken) {
    document.getElementById("spoken").textContent = next.dataset.spoken;
  }
  const nameOf = (it) => it.id || it.href || `${it.form?.action} ${it.form?.querySelector("[type=hidden]")?.value} ${it.dataset.copy ?? it.value}`;
  const focused = part.querySelector(":focus");
  const name = focused && nameOf(focused);
  part.replaceWith(next);
  restore(next);
  if (name) [...next.querySelectorAll(focused.tagName)].find((it) => nameOf(it) === name)?.focus({ preventScroll: true });
  return true;
}

/** A page with entries stays as it is. Any other becomes the form for signing in. */
function signedOut() {
  if (changed(document).length === 0) return location.reload();
  if (stale.querySelector("a")) return;
  const link = { href: location.href.split("#")[0], target: hasUnkept(document) ? "_blank" : "", textContent: "Sign in again" };
  stale.replaceChildren("Your sign-in has ended. What you have entered is kept. ", Object.assign(document.createElement("a"), link));
}

async function refresh() {
  const options = { headers: { "x-refresh": "1", "if-none-match": tag }, signal: AbortSignal.timeout(20000) };
  const answer = await fetch(location.href, options);
  const text = await answer.text();
  bytes = text.length;
  // The answer to a form may have replaced the whole page meanwhile.
  if (!stale.isConnected) return;
  if (answer.status === 401) return signedOut();
  if (document.getElementById("error")) return answer.status < 500 && location.reload();
  if (answer.status !== 304) {
    const page = new DOMParser().parseFromString(text, "text/html");
    if (!answer.ok) throw new Error(answer.statusText, { cause: page.getElementById("problem")?.textContent });
    const [before, now] = [document, page].map((it) => it.getElementById("payment")?.dataset.reviewed);
    // The review and its button are for the request as it was when the page was loaded.
    if (before !== now) document.getElementById("review")?.remove();
    const parts = [...document.querySelectorAll("[data-live]")];
    const done = parts.map((it) => replace(it, page.getElementById(it.id) ?? it.cloneNode()));
    tag = done.every(Boolean) ? answer.headers.get("etag") : '""';
  }
  seen = new Date();
  stale.replaceChildren();
}

let wake;
document.addEventListener("visibilitychange", () => wake());
for (const kind of ["pointermove", "keydown", "visibilitychange"]) {
  document.addEventListener(kind, () => {
    if (Date.now() - used > 60000) wake();
    used = Date.now();
  });
}
for (let took = 0; stale.isConnected; ) {
  // Each refresh of a confirmed payment asks the chain again, and the chain seldom undoes one.
  const least = document.querySelector("[data-final]") ? 60000 : 3000;
  // A page that nobody uses stays below one byte a millisecond, even if it keeps changing.
  const pause = Math.max(least, Math.min(10 * took, 15000), Date.now() - used > 60000 ? bytes + 3000 : 0);
  await new Promise((resolve) => setTimeout((wake = resolve), pause));
  if (document.hidden || !stale.isConnected) continue;
  const began = Date.now();
  await refresh().catch((error) => {
    const since = seen.toLocaleTimeString("en-GB", { timeZoneName: "short" });
    const text = `This is how it was at ${since}. ${error.cause ?? "Quorate could not be reached."}`;
    if (stale.textContent !== text) stale.textContent = text;
  });
  took = Date.now() - began;
}
