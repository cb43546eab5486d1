// Decodes transactions with Solana's own library, so that tests can compare our encoder with it.
// Reads one transaction in hex from each line of stdin, and prints one line of JSON for each.
import { createInterface } from "node:readline";
import * as kit from "@solana/kit";

/** @param {kit.ReadonlyUint8Array | undefined} bytes */
const hex = (bytes) => Buffer.from(bytes ?? []).toString("hex");

/** @param {string} line */
async function decode(line) {
  const { messageBytes, signatures } = kit.getTransactionDecoder().decode(kit.getBase16Encoder().encode(line));
  const compiled = kit.getCompiledTransactionMessageDecoder().decode(messageBytes);
  const message = kit.decompileTransactionMessage(compiled);
  /** @type {readonly kit.Instruction[]} */
  const instructions = message.instructions;
  const config = ("config" in message ? message.config : undefined) ?? {};
  // This starts from the decoded fields. Compiling the instructions again would reorder the accounts.
  const again = /** @type {kit.TransactionMessageBytes} */ (kit.getCompiledTransactionMessageEncoder().encode(compiled));
  const checks = Object.entries(signatures).map(async ([signer, signature]) => {
    const key = await kit.getPublicKeyFromAddress(kit.address(signer));
    return { signer, verifies: signature !== null && (await kit.verifySignature(key, signature, messageBytes)) };
  });
  return {
    version: message.version,
    fee_payer: message.feePayer.address,
    blockhash: compiled.lifetimeToken,
    is_durable: kit.isTransactionMessageWithDurableNonceLifetime(message),
    priority_fee: config.priorityFeeLamports?.toString() ?? null,
    compute_unit_limit: config.computeUnitLimit ?? null,
    loaded_accounts_data_size_limit: config.loadedAccountsDataSizeLimit ?? null,
    heap_size: config.heapSize ?? null,
    instructions: instructions.map(({ programAddress, accounts = [], data }) => ({
      program: programAddress,
      accounts: accounts.map(({ address, role }) => ({ address, signs: kit.isSignerRole(role), writes: kit.isWritableRole(role) })),
      data: hex(data),
    })),
    signatures: await Promise.all(checks),
    same_bytes: hex(kit.getTransactionEncoder().encode({ messageBytes: again, signatures })) === line,
  };
}

for await (const line of createInterface({ input: process.stdin })) {
  const decoded = await decode(line.trim().toLowerCase()).catch((error) => ({ error: `${error}` }));
  console.log(JSON.stringify(decoded));
}
