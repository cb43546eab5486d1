// Writes the errors of calls and of transactions as Agave does.

/** @typedef {string | Record<string, any>} TransactionError Agave's JSON for a failed transaction. */

/** An error that becomes the `error` of a JSON-RPC answer. */
export class RpcError extends Error {
  /** @param {number} code @param {string} message @param {unknown} [data] */
  constructor(code, message, data) {
    super(message);
    this.code = code;
    this.data = data;
  }
}

/** @param {string} message */
export const invalidParams = (message) => new RpcError(-32602, message);

/** Agave's texts for the common errors. Any other error is shown by its name. */
const TEXTS = new Map([
  ["AccountNotFound", "Attempt to debit an account but found no record of a prior credit."],
  ["AlreadyProcessed", "This transaction has already been processed"],
  ["BlockhashNotFound", "Blockhash not found"],
  ["ComputationalBudgetExceeded", "Computational budget exceeded"],
  ["IllegalOwner", "Provided owner is not allowed"],
  ["IncorrectProgramId", "incorrect program id for instruction"],
  ["InsufficientFundsForFee", "Insufficient funds for fee"],
  ["InvalidAccountData", "invalid account data for instruction"],
  ["InvalidAccountForFee", "This account may not be used to pay transaction fees"],
  ["InvalidInstructionData", "invalid instruction data"],
  ["MaxLoadedAccountsDataSizeExceeded", "Transaction exceeded max loaded accounts data size cap"],
  ["MissingRequiredSignature", "missing required signature for instruction"],
  ["ProgramAccountNotFound", "Attempt to load a program that does not exist"],
  ["ProgramFailedToComplete", "Program failed to complete"],
  ["SignatureFailure", "Transaction did not pass signature verification"],
]);

/** @param {TransactionError} error @returns {string} */
export function describe(error) {
  if (typeof error === "string") return TEXTS.get(error) ?? error;
  if ("Custom" in error) return `custom program error: 0x${error.Custom.toString(16)}`;
  if (error.InstructionError) {
    const [index, cause] = error.InstructionError;
    return `Error processing Instruction ${index}: ${describe(cause)}`;
  }
  if (error.InsufficientFundsForRent) {
    const index = error.InsufficientFundsForRent.account_index;
    return `Transaction results in an account (${index}) with insufficient funds for rent`;
  }
  return JSON.stringify(error);
}

/**
 * Converts Rust's debug output of an error, which is the only place where LiteSVM gives its name.
 * @param {string} text
 * @returns {TransactionError}
 */
export function fromDebug(text) {
  let parts = /^InstructionError\((\d+), (.*)\)$/.exec(text);
  if (parts) return { InstructionError: [Number(parts[1]), fromDebug(parts[2])] };
  if ((parts = /^(\w+)\((\d+)\)$/.exec(text))) return { [parts[1]]: Number(parts[2]) };
  if ((parts = /^(\w+) \{ (\w+): (\d+) \}$/.exec(text))) return { [parts[1]]: { [parts[2]]: Number(parts[3]) } };
  return text;
}
