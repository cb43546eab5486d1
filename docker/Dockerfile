# syntax=docker/dockerfile:1
# The image of one node. It contains `quorate-node`, which is also linked as `quorate`, and no
# build tools.

FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY Cargo.toml Cargo.lock build.rs ./
COPY .cargo .cargo
COPY proto proto
COPY crates crates
COPY fuzz/fuzzed fuzz/fuzzed
COPY tools/protoc tools/protoc
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --locked --profile dist -p quorate-cli --no-default-features --features jemalloc \
    && install -D target/dist/quorate /out/quorate-node \
    && ln -s quorate-node /out/quorate

FROM debian:bookworm-slim
# The base image trusts no public CA, so a node could reach no provider, key service or webhook.
# age encrypts and decrypts backups. compose.yaml uses curl for its health checks, and openssl for
# its secrets.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates age curl openssl \
    && rm -rf /var/lib/apt/lists/*
RUN groupadd --gid 10001 quorate \
    && useradd --uid 10001 --gid quorate --no-create-home --home-dir /var/lib/quorate quorate \
    && install -d -o quorate -g quorate -m 0700 /cluster /shared /var/lib/quorate
COPY --from=build /out/ /usr/local/bin/
COPY certs/generate-certs.sh docker/setup.sh docker/stack.sh /usr/local/lib/quorate/
USER quorate
WORKDIR /var/lib/quorate
EXPOSE 9000
# After SIGTERM, `quorate run` shuts down within 30 s and loses nothing that it has
# acknowledged.
STOPSIGNAL SIGTERM
ENTRYPOINT ["quorate"]
CMD ["--help"]
