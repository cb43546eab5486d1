// Prints the genesis of a development chain for geth, with the contracts that an account needs.
//
//   geth --dev dumpgenesis | node tools/geth-genesis.mjs osaka|amsterdam SAFE_GENESIS
//
// geth's own development genesis turns on every fork that geth knows, finished or not. This
// one stops at the fork that is named.
import { readFileSync } from "node:fs";

const [fork, contracts] = process.argv.slice(2);
const genesis = JSON.parse(readFileSync(0));
delete genesis.config.bogotaTime;
if (fork === "amsterdam") genesis.config.amsterdamTime = 0;
Object.assign(genesis.alloc, JSON.parse(readFileSync(contracts)).alloc);
// The account that `geth --dev` unlocks. It hands out the money.
genesis.alloc["0x71562b71999873db5b286df957af199ec94617f7"] = { balance: `0x${(10n ** 30n).toString(16)}` };
process.stdout.write(JSON.stringify(genesis));
