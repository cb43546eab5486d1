/** Answers the questions of a node's policy callback. */

import { base64Decode, base64Encode } from "@bufbuild/protobuf/wire";
import { equalBytes } from "@noble/curves/utils.js";
import { hmac } from "@noble/hashes/hmac.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { utf8ToBytes } from "@noble/hashes/utils.js";
import { ConfigError } from "./errors.js";

/** The request that the node asks about. Never rely on its unverified memo. */
export interface Question {
  cluster_id: string;
  tx_id: string;
  digest: string;
  value: string;
  description: string;
  payee: string;
  payee_name: string;
  asset: string;
  token: string;
  amount: string;
  unverified_memo: string;
  requested_by: string;
  warnings: string[];
  signals: string[];
  /** The calls of a batch. The node asks about one only if the policy has `batches = true`. */
  calls?: Call[];
  /**
   * The memo sent with the payment. Compare it too: an exchange credits the account it names.
   * Older nodes omit this field.
   */
  chain_memo?: string;
  /** The warnings that could change a decision. Older nodes omit this field. */
  decisive_warnings?: string[];
}

/** One call of a batch. Its payee, asset and amount are empty unless it is a plain payment. */
export interface Call {
  description: string;
  to: string;
  wei: string;
  data: string;
  payee: string;
  payee_name: string;
  asset: string;
  token: string;
  amount: string;
}

/** `hold` leaves the request to a person, and `later` makes the node ask again. */
export type Answer =
  | { decision: "approve" | "decline" | "hold"; reason?: string }
  | { decision: "later"; retry_after_seconds?: number };

const MAX_AGE_SECONDS = 300;

/**
 * Returns a Fetch API handler that passes only fresh, correctly signed questions to `decide`, and
 * signs the answers. `secret` is the text in the policy's `secret_path`. Let your server limit the
 * size of request bodies.
 */
export function callbackHandler(
  secret: string,
  decide: (question: Question) => Answer | Promise<Answer>,
): (request: Request) => Promise<Response> {
  const encoded = /^\s*(?:whsec_)?([A-Za-z0-9+/]{4,}=*)\s*$/.exec(secret)?.[1];
  if (!encoded) throw new ConfigError("the secret must be whsec_ followed by base64");
  const key = base64Decode(encoded);

  return async (request) => {
    const header = (name: string) => request.headers.get(`webhook-${name}`) ?? "";
    // The question's id and timestamp make an answer valid for that question only.
    const sign = (text: string) => {
      const message = utf8ToBytes(`${header("id")}.${header("timestamp")}.${text}`);
      return `v1,${base64Encode(hmac(sha256, key, message))}`;
    };
    const body = await request.text();
    const isFresh = Math.abs(Date.now() / 1000 - Number(header("timestamp"))) <= MAX_AGE_SECONDS;
    if (!isFresh || !equalBytes(utf8ToBytes(sign(body)), utf8ToBytes(header("signature")))) {
      return new Response("the question has no valid signature, or is too old", { status: 401 });
    }
    const { type, data } = JSON.parse(body) as { type: string; data: Question };
    if (type !== "request.review") {
      return new Response("the body is not a request.review", { status: 400 });
    }
    const answer = JSON.stringify({ ...(await decide(data)), digest: data.digest });
    return new Response(answer, {
      headers: { "content-type": "application/json", "webhook-signature": sign(answer) },
    });
  };
}
