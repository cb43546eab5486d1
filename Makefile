# `make help` lists what there is. Shell scripts in tools/ do the work.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

TOOLS := $(or $(QUORATE_TOOLS_DIR),$(CURDIR)/target/tools)
TARGET := $(or $(CARGO_TARGET_DIR),$(CURDIR)/target)
QUORATE := $(TARGET)/debug/quorate
# What `make quick` leaves to `make test`.
SLOW := gossip_network:: two_hundred_members

.PHONY: help
help: ## List what there is to make
	@awk 'BEGIN { FS = ":.*## " } /^[a-z-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## Build the binary target/debug/quorate
	@tools/setup build
	CARGO_INCREMENTAL=0 cargo build --locked -p quorate-cli

# The same binary as the tests have it: all checks share one build.
.PHONY: build-tested
build-tested:
	@tools/setup build
	cargo build --locked --profile test --workspace --test cli

.PHONY: demo
demo: build ## Build, then show seven scenarios on five trustees; ends 0 only if each ends as told
	$(QUORATE) demo

.PHONY: dev
dev: build ## Build, then run five trustees on this machine until Ctrl-C
	$(QUORATE) dev

.PHONY: cluster
cluster: build ## Start three etcd, PostgreSQL and five nodes on this machine, in the background
	@tools/setup cluster
	tools/cluster up

.PHONY: cluster-down
cluster-down: ## End what `make cluster` started; what it stored stays (tools/cluster wipe)
	tools/cluster down

.PHONY: quick
quick: ## Format, lints, and the pure crates' tests but for the slow ones
	rustfmt --edition 2024 --check $$(git ls-files "*.rs")
	cargo clippy --workspace --all-targets --locked -- -D warnings
	cargo test --locked --quiet --tests -p quorate-protocol -p quorate-engine -p quorate-pbft -- $(addprefix --skip ,$(SLOW))

# Tests wait for servers much of their time.
export RUST_TEST_THREADS ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 1)))

.PHONY: test
test: ## Run every test of the workspace, and the nodes' on etcd, PostgreSQL and PBFT too
	@tools/setup test
	cargo test --workspace --locked
	QUORATE_TEST_BOARD=etcd QUORATE_TEST_AUDIT=postgres cargo test --workspace --locked \
		--test node -- decide:: collected:: killed:: restart:: streams:: roles::
	QUORATE_TEST_BOARD=pbft cargo test --workspace --locked \
		--test node -- decide:: collected:: killed:: restart:: streams:: roles:: payments:: traces:: hostile_twins::

.PHONY: limits
limits: ## Hold PBFT to 10,000 notes a second, and to 64 MiB for a member that catches up
	@tools/setup build
	cargo test --workspace --locked --test cli -- --ignored --nocapture --test-threads 1 pbft::

# `make hunt` runs for HUNT_SECONDS, or else exactly HUNT_SCHEDULES schedules. It starts at
# HUNT_SEED, or at a fresh seed. `make soak` runs for SOAK_MINUTES.
HUNT_SECONDS ?= 120
HUNT_SCHEDULES ?=
HUNT_SEED ?=
SOAK_MINUTES ?= 60

.PHONY: sim
sim: build ## Hunt for faults with the simulator for 20 seconds, from a fresh seed
	$(QUORATE) sim

.PHONY: hunt
hunt: ## The same, optimised, on all cores for 2 minutes (HUNT_SECONDS)
	@tools/setup build
	cargo build --locked --profile test --workspace --example hunt
	$(TARGET)/debug/examples/hunt $(if $(HUNT_SCHEDULES),--schedules $(HUNT_SCHEDULES),--seconds $(HUNT_SECONDS)) --threads $$(nproc) \
		--seed $(or $(HUNT_SEED),$$(od -An -N5 -tu8 /dev/urandom))

.PHONY: soak
soak: ## The same for an hour (SOAK_MINUTES), past failures; they go to target/sim
	@tools/setup build
	cargo build --locked --release -p quorate-cli
	$(TARGET)/release/quorate sim --minutes $(SOAK_MINUTES) --keep-going

.PHONY: verify
verify: ## Check formatting, lints, docs, proto files, alerts, arrows between crates, that mutants apply, and that all that people can name has a test; writes nothing
	@tools/setup verify
	rustfmt --edition 2024 --check $$(git ls-files "*.rs")
	tools/check-arrows
	tools/check-circles
	tools/check-protos
	tools/check-alerts
	tools/check-links
	tools/check-scripts
	tools/mutants --check-patches
	tools/pbft-mutants --check
	cargo clippy --workspace --all-targets --locked -- -D warnings
	cargo clippy --workspace --all-targets --locked --no-default-features -- -D warnings
	$(MAKE) build-tested
	tools/surface $(QUORATE)
	RUSTDOCFLAGS=-Dwarnings cargo doc --no-deps --workspace --locked

.PHONY: fix
fix: ## Mend what can be mended by itself: formatting, simple lints
	@tools/setup verify
	$(TOOLS)/bin/buf format -w
	cargo clippy --workspace --all-targets --locked --fix --allow-dirty --allow-staged
	rustfmt --edition 2024 $$(git ls-files "*.rs")

.PHONY: mutants
mutants: ## Show that the simulator finds every deliberate defect of crates/sim/mutants
	@tools/setup mutants
	tools/mutants
	tools/pbft-mutants

# How long to fuzz each of the five targets: seconds of a core.
FUZZ_SECONDS ?= 60

.PHONY: fuzz
fuzz: ## Fuzz decoders, statements, rules, proofs and engines for a minute each (FUZZ_SECONDS)
	@tools/setup fuzz
	tools/fuzz $(FUZZ_SECONDS)

.PHONY: deny
deny: ## Check licences, sources and banned crates of all dependencies (advisories: CONTRIBUTING.md)
	@tools/setup deny
	tools/deny

.PHONY: sbom
sbom: ## Write target/quorate.cdx.json, the list of all that is in the binary (CycloneDX)
	@tools/setup sbom
	tools/sbom

.PHONY: release
release: ## Build target/dist/quorate and quorate-node, the same bytes in any directory
	@tools/setup build
	tools/release

.PHONY: interop
interop: build-tested ## Drive a dev cluster with the real grpcurl and with clients in Python and Go
	@tools/setup interop
	$(TOOLS)/python/bin/python tools/interop/run.py $(QUORATE) $(TOOLS)
	PATH=$(TOOLS)/python/bin:$(TOOLS)/bin:$$PATH tools/session $(QUORATE) docs/setup.md docs/clients.md \
		GOMODCACHE="$$(go env GOMODCACHE)" GOCACHE="$$(go env GOCACHE)"

.PHONY: browser
browser: build-tested ## Use the pages and the HTTP API in a real Chromium; pictures go to target/pictures
	@tools/setup browser
	node tools/browser/run.mjs $(QUORATE) $(TOOLS) $(TARGET)/pictures
	node tools/browser/proxy.mjs $(QUORATE) $(TOOLS) $(TARGET)/pictures

.PHONY: trace
trace: build-tested ## Drive four transactions with a real Jaeger beside the nodes, and check their traces
	@tools/setup trace
	python3 tools/trace/run.py $(QUORATE) $(TOOLS)/bin/jaeger $(if $(TRACE_TABLE),--write $(TRACE_TABLE))

.PHONY: scrape
scrape: build-tested ## Let a real Prometheus scrape a dev cluster, and ask it what dashboards and alerts ask
	@tools/setup scrape
	python3 tools/scrape/run.py $(QUORATE) $(TOOLS)

.PHONY: bench
bench: ## Count ballots a second on five nodes, three etcd and PostgreSQL, beside two baselines (5 minutes)
	@tools/setup cluster
	cargo build --locked --profile measure -p quorate-cli --bins --example baselines
	tools/bench $(TARGET)/measure $(TARGET)/bench

.PHONY: bench-peers
bench-peers: ## Order notes with PBFT and with CometBFT in turns, and print the ratios (10 minutes)
	@tools/setup peers
	cargo build --locked --profile measure -p quorate-cli --bins --example baselines
	tools/bench-peers $(TARGET)/measure/quorate $(TOOLS)/bin/cometbft

.PHONY: bench-chain
bench-chain: ## Count the payments a minute from one account on Ethereum, beside sending them singly (6 minutes)
	@tools/setup chain
	cargo run --locked --release -p quorate-node --example payments

.PHONY: bench-idle
bench-idle: ## Count the requests of an idle node on each network profile, in real time (20 minutes)
	@tools/setup chain
	cargo test --workspace --locked --lib -- --ignored --nocapture idle_requests_of_every_profile

.PHONY: invoices
invoices: ## Pay 200 invoices on geth under Amsterdam, with five trustees that are killed on the way (5 minutes)
	@tools/setup test
	cargo test --workspace --locked --test cli -- --ignored --nocapture two_hundred_invoices

# The commit that `make upgrade-test` upgrades from. OLD_QUORATE names a program that is built already.
OLD_COMMIT := 8165bff
export OLD_QUORATE ?= $(TARGET)/$(OLD_COMMIT)/target/debug/quorate

$(OLD_QUORATE):
	mkdir -p $(TARGET)/$(OLD_COMMIT)
	git archive $(OLD_COMMIT) | tar -x -C $(TARGET)/$(OLD_COMMIT)
	cd $(TARGET)/$(OLD_COMMIT) && cargo build --locked --target-dir target -p quorate-cli

.PHONY: upgrade-test
upgrade-test: $(OLD_QUORATE) ## Build an earlier version from git, and upgrade a cluster whose first payment it left stuck
	@tools/setup test
	cargo test --workspace --locked --test cli -- --ignored --nocapture after_the_upgrade

.PHONY: descriptor
descriptor: ## Write target/quorate.binpb, the descriptor set of the API
	@tools/setup verify
	@mkdir -p $(TARGET)
	$(TOOLS)/bin/buf build -o $(TARGET)/quorate.binpb
	@echo "$(TARGET)/quorate.binpb"
