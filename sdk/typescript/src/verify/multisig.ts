import { equals } from "@bufbuild/protobuf";
import { equalBytes } from "@noble/curves/utils.js";
import * as wire from "../gen/quorate/v1/rules_pb.js";
import type { Reservation } from "../gen/quorate/v1/statement_pb.js";
import type { Value } from "../messages.js";
import { check, within } from "./checks.js";
import { encodePayload, type Epoch, type Settlement } from "./settlement.js";

/** Checks what Bitcoin, Cosmos and Solana share. The account follows from each epoch's members. */
export abstract class Multisig implements Settlement {
  readonly handover?: Uint8Array;
  protected readonly chain: wire.ChainTarget;
  readonly #epoch: Epoch;

  constructor(epoch: Epoch, previous?: Settlement) {
    const { chain } = epoch;
    this.chain = chain;
    this.#epoch = epoch;
    const old = previous instanceof Multisig ? previous.chain : chain;
    const foreign = chain.firstNonce || chain.callGas || chain.destination || chain.function;
    check(!foreign, "the chain has settings that it does not use");
    check(chain.account === this.derive(epoch), "the account is not derived from the members");
    const isSame =
      !chain.cosmos || !old.cosmos || equals(wire.CosmosNetworkSchema, chain.cosmos, old.cosmos);
    check(isSame && chain.chainId === old.chainId, "the network has changed");
    if (this.follow(old)) {
      const destination = [chain.account, ...chain.handoverAssets].join(" ");
      this.handover = encodePayload(epoch, "", destination, epoch.digest);
    }
  }

  /** Validates the settings in which the chains differ, and returns the account's address. */
  protected abstract derive(epoch: Epoch): string;

  /**
   * Validates the starting point, and returns whether the epoch begins with a handover.
   * A genesis follows itself. Only Bitcoin, which has a root coin, overrides this method.
   */
  protected follow(old: wire.ChainTarget): boolean {
    const { account, confirmations, handoverAssets: assets, start } = this.chain;
    within("confirmations", confirmations, 1, 1);
    const numbers = /^(0|[1-9]\d{0,19})\/(0|[1-9]\d{0,19})$/.exec(start)?.slice(1);
    check(
      numbers?.every((it) => BigInt(it) < 2n ** 64n),
      "start must be EPOCH/NUMBER",
    );
    check(
      assets.every((it, at) => (assets[at - 1] ?? "") < it),
      "the assets of a handover must ascend",
    );
    if (account === old.account) check(!assets.length, "a handover needs another account");
    else check(start !== old.start, "start must change with the account");
    return assets.length > 0;
  }

  abstract checkValue(value: Value): void;

  payload(txId: string, value: Value): Uint8Array {
    return encodePayload(this.#epoch, txId, "", value);
  }

  allowsChange(digest: Uint8Array, reservation?: Reservation): boolean {
    return !reservation || equalBytes(reservation.payload.subarray(-digest.length), digest);
  }
}
