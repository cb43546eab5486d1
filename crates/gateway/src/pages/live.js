// Loads the page again each second, and puts the parts with data-live in place of the old ones.

const toggle = document.querySelector("#switch input");
const stale = document.getElementById("stale");
let seen = new Date();

/** @param {HTMLElement} part @param {HTMLElement} next */
function replace(part, next) {
  const selection = getSelection();
  const isCopied = !selection.isCollapsed && selection.containsNode(part, true);
  if (part.isEqualNode(next) || isCopied || part.matches(":active")) return;
  if (next.dataset.spoken !== part.dataset.spoken) {
    document.getElementById("spoken").textContent = next.dataset.spoken;
  }
  const focused = part.querySelector("a:focus");
  // A box's value is the request's id and exact value, so a tick never moves to another request.
  const ticked = new Set([...part.querySelectorAll("input:checked")].map((box) => box.value));
  const boxes = [...next.querySelectorAll(".pick input")];
  for (const box of boxes) box.checked = ticked.has(box.value);
  const all = next.querySelector("#all");
  if (all) all.checked = boxes.every((box) => box.checked);
  const nameOf = (it) => `${it.form?.querySelector("[type=hidden]")?.value} ${it.dataset.copy ?? it.value}`;
  const control = part.querySelector("input:focus, button:focus");
  const name = control && nameOf(control);
  part.replaceWith(next);
  if (name) [...next.querySelectorAll("input, button")].find((it) => nameOf(it) === name)?.focus({ preventScroll: true });
  const isFocused = (link) => link.href === focused.href || (link.id && link.id === focused.id);
  if (focused) [...next.querySelectorAll("a")].find(isFocused)?.focus({ preventScroll: true });
}

async function refresh() {
  const options = { headers: { "x-refresh": "1" }, signal: AbortSignal.timeout(15000) };
  const answer = await fetch(location.href, options);
  const page = new DOMParser().parseFromString(await answer.text(), "text/html");
  // The session has ended, so the page becomes the form for signing in.
  if (answer.status === 401) return location.reload();
  if (document.getElementById("problem")) return answer.ok && location.reload();
  if (!answer.ok) throw new Error(page.getElementById("problem")?.textContent ?? answer.statusText);
  const [before, now] = [document, page].map((it) => it.getElementById("payment")?.dataset.reviewed);
  // The review and its button are for the request as it was when the page was loaded.
  if (before !== now) document.getElementById("review")?.remove();
  for (const part of document.querySelectorAll("[data-live]")) {
    replace(part, page.getElementById(part.id));
  }
  seen = new Date();
}

toggle.parentElement.hidden = false;
for (;;) {
  // Each refresh of a confirmed payment asks the chain again, and the chain seldom undoes one.
  const pause = document.querySelector("[data-final]") ? 60000 : 1000;
  await new Promise((resolve) => setTimeout(resolve, pause));
  if (document.hidden || !toggle.checked) continue;
  const since = seen.toISOString().slice(11, 19);
  const text = await refresh().then(
    () => "",
    (error) => `This is how it was at ${since} UTC. No news: ${error.message}`,
  );
  if (stale.textContent !== text) stale.textContent = text;
}
