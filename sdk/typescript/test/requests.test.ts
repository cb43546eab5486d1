import assert from "node:assert/strict";
import { test } from "node:test";
import { toJson } from "@bufbuild/protobuf";
import { RequestItemSchema } from "../src/gen/quorate/v1/request_service_pb.js";
import type { RequestItem } from "../src/index.js";
import { encodeItem } from "../src/messages.js";

const sent = (item: RequestItem) => toJson(RequestItemSchema, encodeItem(item));
const head = { txId: "inv-1", memo: "March" };

test("calls keep their order", () => {
  const calls = [{ to: "vault", function: "f(uint256)", args: "7" }, { to: "bob" }];
  assert.deepEqual(sent({ ...head, calls, gas: 200_000n }), {
    ...head,
    calls: { calls, gas: "200000" },
  });
});

test("a Transaction Builder file is sent unchanged", () => {
  const builderFile = new TextEncoder().encode("{ }");
  assert.deepEqual(sent({ ...head, builderFile }), {
    ...head,
    calls: { builderFile: btoa("{ }") },
  });
});
