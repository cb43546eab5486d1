# `make bench ONLY=NAME` runs the rule bench-NAME. The Makefile includes this file.

.PHONY: bench-ballots
bench-ballots: ## Measure ballots a second on five nodes with etcd and PostgreSQL, and two baselines (5 minutes)
	@tools/setup cluster
	cargo build --locked --profile measure -p quorate-cli --bins --example baselines
	tools/bench $(TARGET)/measure $(TARGET)/bench

.PHONY: bench-sdk
bench-sdk: sdk-build ## Measure how many votes a second each SDK submits to one node
	cargo build --locked --profile measure -p quorate-cli
	QUORATE_BIN=$(TARGET)/measure/quorate tools/sdk bench $(SDKS)

.PHONY: bench-peers
bench-peers: ## Compare the throughput and latency of PBFT with CometBFT (10 minutes)
	@tools/setup peers
	cargo build --locked --profile measure -p quorate-cli --bins --example baselines
	tools/bench-peers $(TARGET)/measure/quorate $(TOOLS)/bin/cometbft

.PHONY: bench-chain
bench-chain: ## Measure payments a minute from one Ethereum account, in bundles and one at a time, and from a spreadsheet
	@tools/setup chain
	cargo run --locked --release -p quorate-node --example payments
	cargo test $(WORKSPACE) --test cli -- --ignored --nocapture ethereum::invoices::bench

.PHONY: bench-bitcoin
bench-bitcoin: ## Measure the size of 500 payments in bitcoin, and a node's memory while it scans full blocks
	@tools/setup bitcoin
	cargo test --workspace --locked --test cli -- --ignored --nocapture bitcoin::bench

.PHONY: bench-chains
bench-chains: ## Measure the payments a minute, the memory and the idle requests on Cosmos and Solana (10 minutes)
	@tools/setup cosmos solana
	cargo test --workspace --locked --test cli -- --ignored --nocapture --test-threads 1 multisig::bench

.PHONY: bench-history
bench-history: ## Compare an idle node's CPU time before and after 10,000 payments on Solana (8 minutes)
	@tools/setup solana
	cargo test $(WORKSPACE) --test cli -- --ignored --nocapture multisig::history

.PHONY: bench-provider
bench-provider: ## Pay 120 invoices on each chain under the limits of providers' free plans (8 minutes)
	@tools/setup chain bitcoin cosmos solana
	$(MORE_FILES) cargo test $(WORKSPACE) --test cli -- --ignored --nocapture --test-threads 6 providers::bench

.PHONY: bench-runs
bench-runs: ## Count the requests of a payment run of 1,000 rows on each chain, with endpoints that are 40 ms away
	@tools/setup chain bitcoin cosmos solana
	$(MORE_FILES) cargo test $(WORKSPACE) --test cli -- --ignored --nocapture --test-threads 1 providers::runs::a_thousand

.PHONY: bench-accounts
bench-accounts: ## Measure the inbox of four accounts with 10,000 open requests, and the memory of an idle account
	@tools/setup chain bitcoin cosmos solana
	cargo test --workspace --locked --test cli -- --ignored --nocapture accounts::bench

.PHONY: bench-idle
bench-idle: ## Count the requests of an idle node on each network profile, in real time (20 minutes)
	@tools/setup chain
	cargo test $(WORKSPACE) --tests -- --ignored --nocapture idle_requests_of_every_profile

.PHONY: bench-requests
bench-requests: ## Measure the import and the correction of 10,000 rows, the inbox, the search, and the memory of an export
	@tools/setup chain
	cargo build --locked --profile measure -p quorate-cli
	tools/bench-requests $(TARGET)/measure/quorate

.PHONY: bench-crowding
bench-crowding: ## Measure the memory of a node and a gateway, a decline and a colleague's inbox, under floods of calls
	@tools/setup build
	cargo build --locked --profile measure -p quorate-cli
	QUORATE_BIN=$(abspath $(TARGET))/measure/quorate cargo test $(WORKSPACE) --test cli -- --ignored --nocapture crowding::

.PHONY: bench-pacing
bench-pacing: ## Count what the pacing of 10, 50 and 100 distant nodes allows, in the simulator
	@tools/setup build
	cargo build $(WORKSPACE) --example pacing
	$(TARGET)/debug/examples/pacing 10 50 1000 5
	$(TARGET)/debug/examples/pacing 50 50 500 5
	$(TARGET)/debug/examples/pacing 100 50 250 5

.PHONY: bench-policy
bench-policy: ## Measure what a policy with 10,000 payees and 100 rules adds to a vote
	@tools/setup build
	cargo build $(WORKSPACE) --example policy
	$(TARGET)/debug/examples/policy

.PHONY: bench-signals
bench-signals: ## Tune and measure the anomaly signals on simulated ballots
	@tools/setup build
	cargo build $(WORKSPACE) --example signals
	$(TARGET)/debug/examples/signals

AGAINST ?= 30c0514
BOTH = $(TARGET)/$(AGAINST)/target/measure/quorate $(TARGET)/measure/quorate

define BUILD_BOTH
mkdir -p $(TARGET)/$(AGAINST)
git archive $(AGAINST) | tar -x -C $(TARGET)/$(AGAINST)
cd $(TARGET)/$(AGAINST) && cargo build --locked --profile measure --target-dir target -p quorate-cli
cargo build --locked --profile measure -p quorate-cli
endef

.PHONY: bench-against
bench-against: ## Compare with an earlier release (AGAINST) at fixed rates, at the peak and over long links (1 hour)
	@tools/setup cluster
	$(BUILD_BOTH)
	cargo build --locked --profile measure -p quorate-cli --example baselines
	tools/bench-against $(BOTH)
	tools/bench-against $(BOTH) --scenario counter
	tools/bench-against $(BOTH) --scenario overload
	tools/bench-against $(BOTH) --pbft
	tools/bench-against $(BOTH) --pbft --scenario distance
	tools/bench-against $(TARGET)/measure/quorate --scenario rates
	tools/bench-against $(TARGET)/measure/quorate --scenario rates --pbft
	tools/bench-against $(TARGET)/measure/quorate --scenario ten
	tools/bench-against $(TARGET)/measure/quorate --scenario ten --pbft

.PHONY: bench-keys
bench-keys: ## Compare keys in SoftHSM with keys in files on the cluster of `make bench`, in alternating runs
	@tools/setup cluster signers
	cargo build --locked --profile measure -p quorate-cli
	tools/bench-against $(TARGET)/measure/quorate $(TARGET)/measure/quorate --softhsm vote
	tools/bench-against $(TARGET)/measure/quorate $(TARGET)/measure/quorate --softhsm vote,node

.PHONY: bench-sizes
bench-sizes: ## Compare a node's CPU time with an earlier release (AGAINST) in clusters of 5 and 50 nodes (10 minutes)
	@tools/setup build
	$(BUILD_BOTH)
	$(MORE_FILES) tools/bench-sizes --against $(BOTH) --nodes 5 --idle 0
	$(MORE_FILES) tools/bench-sizes --against $(BOTH) --nodes 50 --in-flight 16 --ballots 32 --idle 10

.PHONY: bench-stages
bench-stages: ## Measure each stage of a ballot, and the abort after a lie, from the traces of an unloaded cluster
	@tools/setup trace
	cargo build --locked --profile measure -p quorate-cli
	tools/bench-stages $(TARGET)/measure/quorate --jaeger $(TOOLS)/bin/jaeger

.PHONY: bench-load
bench-load: ## Run and check a load SCENARIO: steady (1 hour), liars (5 minutes, the default), fifty, hundred or day
	@tools/setup cluster
	cargo build --locked --profile measure -p quorate-cli
	tools/bench-load $(TARGET)/measure/quorate $(or $(SCENARIO),liars) $(if $(OWN_RATE),--own-rate) --out $(TARGET)/load

.PHONY: bench-pipeline
bench-pipeline: ## Compare PBFT clusters with their targets, in all or one SCENARIO: distant, burst, start, hundred or disk
	@tools/setup build
	cargo build --locked --profile measure -p quorate-cli
	tools/bench-pipeline $(TARGET)/measure/quorate $(SCENARIO)

.PHONY: bench-list
bench-list:
	@sed -En 's/^bench-([a-z]+):.*## /\1:/p' tools/benchmarks.mk | while IFS=: read -r name text; do printf '  %-9s %s\n' "$$name" "$$text"; done

bench-%:
	@echo "There is no benchmark named $*. These exist:" >&2; $(MAKE) bench-list >&2; exit 2
