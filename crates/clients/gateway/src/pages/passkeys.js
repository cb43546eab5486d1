// Asks the browser for a passkey when a form with data-passkey is sent, and sends the form with the
// result. The page stays until that has worked, so one more press repeats a step that has failed.
// All binary values travel as hexadecimal digits.

const toBytes = (hex) => Uint8Array.from(hex.match(/../g) ?? [], (pair) => parseInt(pair, 16));
const toHex = (buffer) => Array.from(new Uint8Array(buffer), (byte) => byte.toString(16).padStart(2, "0")).join("");
const descriptor = ({ id, transports }) => ({ type: "public-key", id: toBytes(id), transports });
const pageOf = async (answer) => new DOMParser().parseFromString(await answer.text(), "text/html");

async function register({ hash, credentials, user, label }) {
  // The date tells the passkey from a removed one that the device still has.
  const name = `${label} (${new Date().toLocaleString([], { dateStyle: "medium", timeStyle: "short" })})`;
  const { response } = await navigator.credentials.create({
    publicKey: {
      challenge: toBytes(hash),
      rp: { name: "Quorate" },
      user: { id: toBytes(user), name, displayName: name },
      excludeCredentials: credentials.map(descriptor),
      pubKeyCredParams: [-7, -8, -257].map((alg) => ({ type: "public-key", alg })),
      authenticatorSelection: { residentKey: "required", requireResidentKey: true, userVerification: "required" },
    },
  });
  return {
    client_data: toHex(response.clientDataJSON),
    attestation_object: toHex(response.attestationObject),
    transports: response.getTransports?.()?.join(" ") ?? "",
  };
}

async function sign({ hash, credentials, challenge }) {
  const { rawId, response } = await navigator.credentials.get({
    publicKey: { challenge: toBytes(hash), allowCredentials: credentials.map(descriptor), userVerification: "required" },
  });
  return {
    challenge,
    credential_id: toHex(rawId),
    client_data: toHex(response.clientDataJSON),
    authenticator_data: toHex(response.authenticatorData),
    signature: toHex(response.signature),
  };
}

/** Says why the browser has given no passkey. @param {Error} error @param {boolean} creates */
function explain(error, creates) {
  if (!window.PublicKeyCredential || error.name === "SecurityError") {
    return "This browser offers no passkeys at this address. Open the address of your invitation in your device's own browser.";
  }
  if (creates && error.name === "InvalidStateError") {
    return "This device already has a passkey of yours, which still works. Create the spare on another device or on a security key.";
  }
  const cause = creates ? "You may have cancelled." : "You may have cancelled, or this device may not have your passkey.";
  return `No passkey was used, so nothing has happened. ${error.name === "NotAllowedError" ? cause : `(${error.message})`}
    If you are in a mail or chat app, open this page in your device's own browser, such as Safari or Chrome.`;
}

/** Posts a form's fields. Throws the gateway's refusal, or the text `lost` if there is no answer. */
async function post(url, body, lost) {
  const answer = await fetch(url, { method: "POST", body, signal: AbortSignal.timeout(120_000) }).catch(() => null);
  if (!answer) throw new Error(lost);
  if (answer.ok || answer.redirected) return answer;
  // The sign-in has ended. Its form takes the place of this page, and then leads back here.
  if (answer.status === 401 && !document.querySelector(".entry")) location.reload();
  const said = (await pageOf(answer)).querySelectorAll("#problem, #advice");
  throw new Error(Array.from(said, (it) => it.textContent).join(" ") || lost);
}

/** @param {HTMLFormElement} form @param {HTMLButtonElement | null} button */
async function send(form, button) {
  const body = new URLSearchParams(new FormData(form));
  if (button?.name) body.append(button.name, button.value);
  const offer = await (await post(form.dataset.passkey, body, "There was no answer, and nothing has happened. Try again.")).json();
  const fields = await (offer.user ? register(offer) : sign(offer)).catch((error) => {
    throw new Error(explain(error, Boolean(offer.user)));
  });
  for (const [name, value] of Object.entries(fields)) body.set(name, value);
  const lost = "There was no answer, so this step may or may not have counted. Pressing the button again is safe.";
  const answer = await post(form.getAttribute("action"), body, lost);
  if (answer.redirected) return location.assign(answer.url);
  const [page, directory] = [await pageOf(answer), new URL(".", answer.url).href];
  // The answer's links are relative, and it may come from the directory of another account.
  if (directory !== new URL(".", location.href).href) history.replaceState(null, "", directory);
  // DOMParser runs no scripts, so it treats the content of these elements as visible.
  for (const it of page.querySelectorAll("noscript")) it.remove();
  [document.title, document.body] = [page.title, page.body];
  document.dispatchEvent(new Event("replaced"));
  Object.assign(document.querySelector("h1"), { tabIndex: -1 }).focus();
  scrollTo(0, 0);
}

let isAsking = false;

document.addEventListener("submit", async (event) => {
  const { target: form, submitter: button } = event;
  if (!form.dataset.passkey || button?.hasAttribute("formaction")) return;
  event.preventDefault();
  if (isAsking) return;
  isAsking = true;
  button?.setAttribute("aria-busy", "true");
  const trouble = form.querySelector(".trouble");
  trouble.textContent = "";
  await send(form, button).catch((error) => {
    // A refresh may have removed the form meanwhile.
    if (!trouble.isConnected) document.querySelector("main").prepend(trouble);
    trouble.textContent = error.message;
    trouble.scrollIntoView({ block: "center" });
  });
  button?.removeAttribute("aria-busy");
  isAsking = false;
});
