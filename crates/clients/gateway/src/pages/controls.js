// Tells the gateway the reader's time zone, keeps what was typed and ticked, and makes the small
// controls work. The style sheet hides those until this script runs.

document.documentElement.classList.add("with-script");

const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
const toldZone = () => document.cookie.match(/(?:^|; )quorate_zone=([^;]*)/)?.[1] ?? "UTC";
if (toldZone() !== zone) {
  document.cookie = `quorate_zone=${zone}; Path=${new URL(".", import.meta.url).pathname}; Max-Age=31536000; SameSite=Lax`;
  // Only a page that refreshes itself is safe to load again.
  if (toldZone() === zone && document.getElementById("live")) location.reload();
}

const isBox = (it) => it.type === "checkbox" || it.type === "radio";
// A box's value is the request's id and exact value, so a tick never moves to another request.
const nameOf = (it) => (isBox(it) ? `${it.name}=${it.value}` : it.name);
const valueOf = (it) => (isBox(it) ? it.checked : it.value);
const boxesOf = (form) => [...form.querySelectorAll("[type=checkbox]:is([name=pick], [name=row]):enabled")];
// Accepting warnings is never kept, because the next review can have other warnings.
const fieldsOf = (form) => [...form.querySelectorAll(":is(input, select, textarea)[name]:not([type=hidden], [type=password], [type=file], [name=accepted])")];

function initial(it) {
  if (it.options) return ([...it.options].find((option) => option.defaultSelected) ?? it.options[0])?.value;
  return isBox(it) ? it.defaultChecked : it.defaultValue;
}

/** The fields in which the person has changed something. @param {ParentNode} part */
export const changed = (part) => fieldsOf(part).filter((it) => valueOf(it) !== initial(it));

/** The key has the form's initial texts, so that a draft never replaces those of another payment. */
function keyOf(form) {
  const texts = fieldsOf(form).filter((it) => !isBox(it)).map(initial);
  return `${form.dataset.keep} ${JSON.stringify([document.querySelector("#me strong")?.textContent, form.action, texts])}`;
}

const draftOf = (form) => JSON.parse(sessionStorage.getItem(keyOf(form)) ?? "{}");

function forget(prefix) {
  for (const key of Object.keys(sessionStorage)) if (key.startsWith(prefix)) sessionStorage.removeItem(key);
}

function note({ target }) {
  const form = target.closest("form");
  if (!form) return;
  const boxes = boxesOf(form);
  if (target.matches("[data-all]")) for (const box of boxes) box.checked = target.checked;
  if (target.matches("[data-every]")) for (const it of form.querySelectorAll(":is(td, li) select")) it.value = target.value || initial(it);
  const ticks = boxes.filter((box) => box.checked).length;
  for (const it of form.querySelectorAll("[data-all]")) it.checked = ticks === boxes.length;
  for (const it of form.querySelectorAll("[data-count]")) it.textContent = ticks;
  if (!form.dataset.keep) return;
  const draft = draftOf(form);
  for (const it of fieldsOf(form)) draft[nameOf(it)] = valueOf(it) === initial(it) ? undefined : valueOf(it);
  sessionStorage.setItem(keyOf(form), JSON.stringify(draft));
}

/** Fills the forms with what the person had entered. @param {ParentNode} part */
export function restore(part) {
  for (const it of part.querySelectorAll("[data-forget]")) forget(`${it.dataset.forget} `);
  for (const form of part.querySelectorAll("form[data-keep]")) {
    const draft = draftOf(form);
    for (const it of fieldsOf(form).filter((field) => nameOf(field) in draft)) {
      it[isBox(it) ? "checked" : "value"] = draft[nameOf(it)];
      it.closest("details")?.setAttribute("open", "");
    }
    form.dispatchEvent(new Event("change", { bubbles: true }));
  }
}

document.addEventListener("click", async ({ target }) => {
  if (target.matches("[data-back]")) history.back();
  if (target.matches("[data-print]")) print();
  if (target.matches("form[action$=leave] button")) forget("");
  // These ticks chose what to decline, and must not leave the other rows out of a later approval.
  if (target.matches("[name=instead][value=decline]")) sessionStorage.removeItem(keyOf(target.form));
  const button = target.closest("[data-copy]");
  if (!button) return;
  const tone = await navigator.clipboard.writeText(button.dataset.copy).then(
    () => "good",
    () => "bad",
  );
  document.getElementById("spoken").textContent = tone === "good" ? "Copied." : "The browser refused to copy.";
  button.classList.add(tone);
  setTimeout(() => button.classList.remove(tone), 1000);
});
document.addEventListener("input", note);
document.addEventListener("change", note);
document.addEventListener("replaced", () => restore(document));
restore(document);
