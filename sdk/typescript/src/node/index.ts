/** The part of the SDK that needs Node.js: gRPC and files. */

export { type Config, configFromContext, configFromEnv } from "./config.js";
export { connect } from "./grpc.js";
export { loadVoteKey } from "./files.js";
