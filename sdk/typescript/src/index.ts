/** The part of the SDK that runs everywhere. The gRPC client is in `@quorate/sdk/node`. */

export { Client } from "./client.js";
export type { CallOptions, ClientOptions, WatchOptions } from "./client.js";
export * from "./errors.js";
export { connectGateway, type GatewayOptions } from "./gateway.js";
export { type BoardEvent, BallotState, ViolationType } from "./gen/quorate/v1/board_pb.js";
export { type Prospect, ProspectKind, Refund } from "./gen/quorate/v1/prospect_pb.js";
export type { Payment } from "./gen/quorate/v1/request_service_pb.js";
export type { Ballot, PaymentOutcome } from "./gen/quorate/v1/vote_service_pb.js";
export type { CallOrder, Choice, Replacement, RequestItem, Value, Vote, Wait } from "./messages.js";
export { type Ending, type Verdict, verdictOf } from "./outcome.js";
export type { Signer } from "./signer.js";
export { type BitcoinTransfer, readBitcoinTransfer } from "./verify/bitcoin.js";
export type * from "./verify/facts.js";
export { readSolanaTransfer, type SolanaTransfer } from "./verify/solana.js";
export { Verifier } from "./verify/verifier.js";
