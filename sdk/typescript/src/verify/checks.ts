import { type DescMessage, fromBinary, type MessageShape, toBinary } from "@bufbuild/protobuf";
import { equalBytes } from "@noble/curves/utils.js";

/** A check failed. The `Verifier` adds the reason. */
export class Invalid extends Error {}

export function check(condition: unknown, problem: string): asserts condition {
  if (!condition) throw new Invalid(problem);
}

export function within(name: string, value: number | bigint, least: number, most: number): void {
  check(least <= value && value <= most, `${name} must be ${least} to ${most}, not ${value}`);
}

export function ascending(members: { nodeId: string }[]): void {
  let last = "";
  for (const { nodeId } of members) {
    check(last < nodeId, `members must be in ascending order, but ${nodeId} follows ${last}`);
    last = nodeId;
  }
}

/** Accepts only the one encoding that the message has. */
export function tryDecode<S extends DescMessage>(
  schema: S,
  data: Uint8Array,
): MessageShape<S> | undefined {
  try {
    const message = fromBinary(schema, data, { readUnknownFields: false });
    return equalBytes(toBinary(schema, message), data) ? message : undefined;
  } catch {
    return undefined;
  }
}

export function decode<S extends DescMessage>(schema: S, data: Uint8Array): MessageShape<S> {
  const message = tryDecode(schema, data);
  check(message, `the bytes are not a canonical ${schema.name}`);
  return message;
}

export function startsWith(data: Uint8Array, prefix: Uint8Array): boolean {
  return equalBytes(data.subarray(0, prefix.length), prefix);
}
