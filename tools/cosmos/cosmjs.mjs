// Derives with CosmJS what our encoder derives, so that tests can compare the two. Reads one JSON
// object of the type `Input` from each line of stdin, and prints one line of JSON for each.
//
// package.json holds @scure/base at 2.2.0. CosmJS 0.39 decodes addresses with the limit Infinity,
// which later versions refuse.
import { createInterface } from "node:readline";
import * as amino from "@cosmjs/amino";
import { Secp256k1, Secp256k1Signature, sha256 } from "@cosmjs/crypto";
import { AminoTypes, createBankAminoConverters, makeMultisignedTxBytes } from "@cosmjs/stargate";
import { MsgSend } from "cosmjs-types/cosmos/bank/v1beta1/tx";
import { MultiSignature } from "cosmjs-types/cosmos/crypto/multisig/v1beta1/multisig";
import { AuthInfo, TxBody, TxRaw } from "cosmjs-types/cosmos/tx/v1beta1/tx";

/**
 * The keys and the `TxRaw` are in hex.
 * @typedef {{prefix: string, threshold: number, keys: string[], chain_id: string, account_number: string, tx: string}} Input
 */

const aminoTypes = new AminoTypes(createBankAminoConverters());

/** @param {Input} input */
function derive({ prefix, threshold, keys, chain_id, account_number, tx }) {
  const points = keys.map((it) => Buffer.from(it, "hex"));
  const members = points.map(amino.encodeSecp256k1Pubkey);
  const multisig = amino.createMultisigThresholdPubkey(members, threshold, true);

  const bytes = Buffer.from(tx, "hex");
  const raw = TxRaw.decode(bytes);
  const [body, auth] = [TxBody.decode(raw.bodyBytes), AuthInfo.decode(raw.authInfoBytes)];
  if (body.messages.length !== 1 || body.messages[0].typeUrl !== MsgSend.typeUrl || !auth.fee) {
    throw new Error("the transaction must have one MsgSend and a fee");
  }
  const send = MsgSend.decode(body.messages[0].value);
  const [{ sequence, modeInfo }] = auth.signerInfos;
  const fee = { amount: auth.fee.amount, gas: `${auth.fee.gasLimit}` };
  const messages = [aminoTypes.toAmino({ typeUrl: MsgSend.typeUrl, value: send })];
  const document = amino.makeSignDoc(messages, fee, chain_id, body.memo, account_number, `${sequence}`, body.timeoutHeight || undefined);
  const signed = amino.serializeSignDoc(document);

  // The signatures are in the order of the keys whose bits are set.
  const bits = modeInfo?.multi?.bitarray?.elems ?? [];
  const flagged = [...points.keys()].filter((at) => bits[at >> 3] & (128 >> at % 8));
  const signatures = MultiSignature.decode(raw.signatures[0]).signatures.slice(0, flagged.length);
  const valid = signatures.filter((signature, at) => verifies(signature, sha256(signed), points[flagged[at]]));
  const byAddress = new Map(signatures.map((it, at) => [amino.pubkeyToAddress(members[flagged[at]], prefix), it]));

  // The body is encoded again too, so that the comparison covers every byte.
  const message = { typeUrl: MsgSend.typeUrl, value: MsgSend.encode(send).finish() };
  const bodyBytes = TxBody.encode({ ...body, messages: [message] }).finish();
  return {
    address: amino.pubkeyToAddress(multisig, prefix),
    sign_doc: Buffer.from(signed).toString(),
    signatures_valid: valid.length,
    same_bytes: bytes.equals(makeMultisignedTxBytes(multisig, Number(sequence), fee, bodyBytes, byAddress)),
    from: send.fromAddress,
    to: send.toAddress,
    coins: send.amount,
    memo: body.memo,
    fee: fee.amount,
    gas: fee.gas,
    sequence: `${sequence}`,
  };
}

/** @param {Uint8Array} signature @param {Uint8Array} digest @param {Uint8Array} key */
function verifies(signature, digest, key) {
  try {
    return Secp256k1.verifySignature(Secp256k1Signature.fromFixedLength(signature), digest, key);
  } catch {
    // CosmJS throws if the bytes are not a signature, such as the blank ones of a simulation.
    return false;
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  try {
    console.log(JSON.stringify(derive(JSON.parse(line))));
  } catch (error) {
    console.log(JSON.stringify({ error: `${error}` }));
  }
}
