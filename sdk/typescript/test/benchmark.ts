/** Prints how many votes a second the SDK submits to the current context's node. */

import { connect } from "../src/node/index.js";

const length = Number(process.argv[2]);
const client = connect();
const start = performance.now();
const results = await client.voteMany(
  Array.from({ length }, (_, i) => [`ts-${i}`, BigInt(i)] as const),
);
for (const result of results) if (result instanceof Error) throw result;
console.log(`typescript: ${Math.round((1000 * length) / (performance.now() - start))} votes/s`);
client.close();
