// Asks the browser for a passkey when a form with data-passkey is sent, and adds the result to the
// form. All binary values travel as hexadecimal digits.

const toBytes = (hex) => Uint8Array.from(hex.match(/../g) ?? [], (pair) => parseInt(pair, 16));
const toHex = (buffer) => Array.from(new Uint8Array(buffer), (byte) => byte.toString(16).padStart(2, "0")).join("");

/** @param {HTMLFormElement} form */
async function register({ dataset }) {
  const { rawId, response } = await navigator.credentials.create({
    publicKey: {
      // Nothing signs this challenge, because the node asks for no attestation.
      challenge: crypto.getRandomValues(new Uint8Array(32)),
      rp: { name: "Quorate" },
      user: { id: toBytes(dataset.user), name: dataset.label, displayName: dataset.label },
      pubKeyCredParams: [-7, -8, -257].map((alg) => ({ type: "public-key", alg })),
      authenticatorSelection: { residentKey: "required", requireResidentKey: true, userVerification: "required" },
    },
  });
  return {
    credential_id: toHex(rawId),
    algorithm: response.getPublicKeyAlgorithm(),
    public_key: toHex(response.getPublicKey()),
    client_data: toHex(response.clientDataJSON),
    authenticator_data: toHex(response.getAuthenticatorData()),
  };
}

/** @param {HTMLFormElement} form */
async function sign(form) {
  const body = new URLSearchParams(new FormData(form));
  const answer = await fetch(form.dataset.passkey, { method: "POST", body, signal: AbortSignal.timeout(30_000) });
  if (!answer.ok) {
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    throw new Error(`${page.getElementById("problem")?.textContent ?? answer.statusText} Load this page again.`);
  }
  const { hash, credential, challenge } = await answer.json();
  const { rawId, response } = await navigator.credentials.get({
    publicKey: {
      challenge: toBytes(hash),
      allowCredentials: credential ? [{ type: "public-key", id: toBytes(credential) }] : [],
      userVerification: "required",
    },
  });
  return {
    challenge,
    credential_id: toHex(rawId),
    client_data: toHex(response.clientDataJSON),
    authenticator_data: toHex(response.authenticatorData),
    signature: toHex(response.signature),
  };
}

/** @param {Error} error */
function explain(error) {
  if (!window.PublicKeyCredential || error.name === "SecurityError") {
    return "This browser offers no passkeys at this address. Open the address of your invitation in your device's own browser.";
  }
  if (error.name === "NotAllowedError") {
    return "No passkey was used, so nothing has happened. You may have cancelled, or this device may have no passkey for this address.";
  }
  return `Nothing has happened: ${error.message}`;
}

let isAsking = false;

document.addEventListener("submit", async (event) => {
  const form = event.target;
  if (!form.dataset.passkey) return;
  event.preventDefault();
  if (isAsking) return;
  isAsking = true;
  const trouble = form.querySelector("[role=alert]");
  trouble.textContent = "";
  try {
    const fields = await (form.dataset.user ? register(form) : sign(form));
    for (const old of form.querySelectorAll(".signed")) old.remove();
    for (const [name, value] of Object.entries(fields)) {
      form.append(Object.assign(document.createElement("input"), { type: "hidden", className: "signed", name, value }));
    }
    form.submit();
  } catch (error) {
    trouble.textContent = explain(error);
  }
  isAsking = false;
});
