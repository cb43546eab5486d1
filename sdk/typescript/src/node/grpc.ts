import { createPrivateKey, X509Certificate } from "node:crypto";
import { Readable } from "node:stream";
import { createSecureContext, type SecureContext } from "node:tls";
import type {
  DescMessage,
  DescMethodUnary,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import { ConnectError, createClient, type Interceptor } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { Client, type ClientOptions } from "../client.js";
import { ConfigError, InputError } from "../errors.js";
import type { BoardEvent } from "../gen/quorate/v1/board_pb.js";
import {
  type SubmitRequest,
  VoteService,
  type WatchRequest,
} from "../gen/quorate/v1/vote_service_pb.js";
import { present, type Submitted, type Transport } from "../transport.js";
import { checkClusterId, type Config, configFromEnv } from "./config.js";
import { parseFile } from "./files.js";
import { fromConnectError, fromSubmitError } from "./status.js";

/** Returns a client that reaches the node over gRPC. The first call makes the connection. */
export function connect(config: Config = configFromEnv(), options?: ClientOptions): Client {
  checkClusterId(config.clusterId);
  const tls = followTls(config);
  const connections = config.endpoint
    .split(",")
    .map((it) => dial(it.trim(), tls, config.clusterId));
  return new Client(new GrpcTransport(connections), options);
}

/** Returns options that read the files for each connection, which is when Node.js copies them. */
function followTls(config: Config) {
  let usable = readTls(config);
  return {
    get secureContext(): SecureContext {
      try {
        usable = readTls(config);
      } catch {
        // The last usable files serve while the files are missing or half replaced.
      }
      return createSecureContext(usable);
    },
  };
}

/** Checks the files first, because a bad one would look like an unreachable node. */
function readTls(config: Config) {
  const certificate = (pem: string) => ({ pem, parsed: new X509Certificate(pem) });
  const cert = parseFile(config.cert, certificate);
  const key = parseFile(config.key, (pem) => {
    if (cert.parsed.checkPrivateKey(createPrivateKey(pem))) return pem;
    throw new Error(`it is not the key of ${config.cert}`);
  });
  return { ca: parseFile(config.cacert, certificate).pem, cert: cert.pem, key };
}

function dial(endpoint: string, tls: ReturnType<typeof followTls>, clusterId?: string) {
  const baseUrl = `https://${endpoint}`;
  if (!/^[^\s/]+:\d+$/.test(endpoint) || !URL.canParse(baseUrl)) {
    throw new ConfigError(`the endpoint "${endpoint}" is not valid: write it as host:port`);
  }
  // Pings reveal a connection that has broken silently, on which a watch would wait forever.
  const sessionManager = new Http2SessionManager(baseUrl, { pingIntervalMs: 10_000 }, tls);
  const nameCluster: Interceptor = (next) => (request) => {
    if (clusterId) request.header.set("quorate-cluster-id", clusterId.trim());
    return next(request);
  };
  const grpc = createGrpcTransport({
    baseUrl,
    sessionManager,
    interceptors: [nameCluster],
    readMaxBytes: 64 << 20,
  });
  return { sessionManager, grpc };
}

type Connection = ReturnType<typeof dial>;

class GrpcTransport implements Transport {
  /** The first connection is in use. One that fails moves to the end. */
  #connections: Connection[];

  constructor(connections: Connection[]) {
    this.#connections = connections;
  }

  async unary<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    signal: AbortSignal,
    headers?: Record<string, string>,
  ): Promise<MessageShape<O>> {
    const connection = present(this.#connections[0]);
    try {
      return (await connection.grpc.unary(method, signal, undefined, headers, request)).message;
    } catch (error) {
      throw this.#failed(connection, error);
    }
  }

  async *submitMany(votes: SubmitRequest[], signal: AbortSignal): AsyncIterable<Submitted> {
    const connection = present(this.#connections[0]);
    const input = Readable.from(votes.map((submit, i) => ({ id: BigInt(i), submit })));
    try {
      const stream = createClient(VoteService, connection.grpc).submitStream(input, { signal });
      for await (const { id, result } of stream) {
        const vote = present(votes[Number(id)]);
        yield [
          vote,
          result.case === "error" ? fromSubmitError(result.value) : present(result.value),
        ];
      }
    } catch (error) {
      throw this.#failed(connection, error);
    }
  }

  async *watch(request: WatchRequest, signal: AbortSignal): AsyncIterable<bigint | BoardEvent> {
    const connection = present(this.#connections[0]);
    const { watch } = VoteService.method;
    try {
      const stream = await connection.grpc.stream(
        watch,
        signal,
        undefined,
        undefined,
        Readable.from([request]),
      );
      const start = stream.header.get("quorate-from-revision");
      if (start) yield BigInt(start);
      for await (const { event } of stream.message) if (event) yield event;
    } catch (error) {
      throw this.#failed(connection, error);
    }
  }

  close(): void {
    for (const { sessionManager } of this.#connections) sessionManager.abort();
  }

  #failed(connection: Connection, cause: unknown): Error {
    const status = ConnectError.from(cause);
    if (status.rawMessage.startsWith("serialize binary")) return new InputError(status.rawMessage);
    const error = fromConnectError(status);
    if (error.retryable) {
      this.#connections = [...this.#connections.filter((it) => it !== connection), connection];
    }
    return error;
  }
}
