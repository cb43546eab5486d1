import { utf8ToBytes } from "@noble/hashes/utils.js";
import * as wire from "../gen/quorate/v1/rules_pb.js";
import type { Reservation } from "../gen/quorate/v1/statement_pb.js";
import type { Value } from "../messages.js";
import { check, within } from "./checks.js";
import { encodePayload, type Epoch, type Settlement } from "./settlement.js";

/** The development ledger, and clusters without a chain. */
export class Ledger implements Settlement {
  static readonly curve = undefined;
  readonly #epoch: Epoch;

  constructor(epoch: Epoch) {
    const { chain } = epoch;
    const [least, most] = chain.kind === wire.ChainKind.LEDGER ? [1, 1000] : [0, 0];
    within("confirmations", chain.confirmations, least, most);
    check(chain.encoding === wire.PayloadEncoding.QUORATE_V1, "the encoding is not valid");
    check(!chain.callGas && !chain.function, "the chain has settings of Ethereum");
    within("the length of chain_id", utf8ToBytes(chain.chainId).length, 1, 64);
    within("the length of account", utf8ToBytes(chain.account).length, 1, 128);
    within("the length of destination", utf8ToBytes(chain.destination).length, 0, 128);
    checkAssets(chain.ledgerAssets);
    this.#epoch = epoch;
  }

  /** The ledger records any value. */
  checkValue(): void {}

  payload(txId: string, value: Value): Uint8Array {
    return encodePayload(this.#epoch, txId, this.#epoch.chain.destination, value);
  }

  allowsChange(_: Uint8Array, reservation?: Reservation): boolean {
    return !reservation;
  }
}

function checkAssets(assets: wire.LedgerAsset[]): void {
  within("the number of assets", assets.length, 0, 16);
  check(new Set(assets.map((it) => it.symbol)).size === assets.length, "an asset is named twice");
  for (const asset of assets) {
    check(/^[A-Z]{1,8}$/.test(asset.symbol), "an asset's symbol is not valid");
    check(/^(0|[1-9][0-9]{0,35})$/.test(asset.balance), "a balance is not valid");
    within("decimals", asset.decimals, 0, 18);
  }
}
