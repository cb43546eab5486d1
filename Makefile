# `make help` lists the targets. Most of them call a script in tools/.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

TOOLS := $(or $(QUORATE_TOOLS_DIR),$(CURDIR)/target/tools)
TARGET := $(or $(CARGO_TARGET_DIR),$(CURDIR)/target)
QUORATE := $(TARGET)/debug/quorate
# All builds select the same features, so that they reuse each other's crates. They leave out
# jemalloc, which takes long to compile and pays off only with optimisation.
WORKSPACE := --workspace --locked --no-default-features --features quorate-cli/lab
# A first build is quicker without incremental compilation. Set this to 1 while you edit the code.
export CARGO_INCREMENTAL ?= 0
# Slow tests that `make quick` skips. `make test` runs them.
SLOW := gossip_network:: two_hundred_members

# `make help` prints the first two groups, and `make help-all` prints all of them. It fails if a
# documented target is in none.
#: To try Quorate: demo dev build docs
#: For every contributor: quick test test-all verify fix bench nightly help-all
#: To try more: bridge sim cluster cluster-down
#: For changes to the protocol: hunt soak fuzz limits mutants spec spec-full spec-mutants load-test network-test
#: For changes to payments: stops invoices spreadsheet libreoffice bridge-load solana-validator
#: For changes to the API and the SDKs: interop sdk sdk-lint sdk-generate c-library vectors descriptor
#: For changes to pages, monitoring and packaging: browser trace scrape compose-test deploy-test boot-test cross
#: For maintainers who make a release: test-outside test-full upgrade-test deny sbom release
.PHONY: help help-all
help:
	@$(MAKE) help-all | awk '/^$$/ { gaps++ } gaps < 2'

help-all: ## List all targets
	@awk -F ':.*## |: ' ' \
		!grouping { if (/^[a-z-]+:.*## /) text[$$1] = substr($$0, index($$0, "## ") + 3); next } \
		/^#: / { \
			print gap $$2 ":"; gap = "\n"; count = split($$3, names, " "); \
			for (i = 1; i <= count; i++) { printf "  make %-16s %s\n", names[i], text[names[i]]; delete text[names[i]] } \
		} \
		END { for (name in text) { print "Add " name " to a group at the top of the Makefile." > "/dev/stderr"; exit 1 } }' Makefile tools/upgrade.mk grouping=1 Makefile

.PHONY: build
build: ## Build the binary target/debug/quorate
	@tools/setup build
	@# Naming an example selects the features of the tests, so `make test` reuses this build.
	cargo build $(WORKSPACE) --bin quorate --example seeds

.PHONY: demo
demo: build ## Build, then run and check nine scenarios on five trustees
	$(strip $(TEST_WRAPPER) $(QUORATE)) demo

.PHONY: dev
dev: build ## Build, then run a sample company of three trustees until Ctrl-C
	@# A cluster that exists continues with the rules that it has.
	$(QUORATE) dev $(if $(wildcard $(or $(XDG_DATA_HOME),$(HOME)/.local/share)/quorate/dev/genesis.rules),,--company)

.PHONY: docs
docs: ## Build the manual as a searchable site in target/site, and check its links
	@tools/setup docs
	tools/site $(TOOLS)/bin/mdbook $(TARGET)/site

.PHONY: bridge
bridge: build ## Build, then pay deposits between two local chains in both directions, with no human step
	@tools/setup geth
	examples/bridge/run.py --quorate $(QUORATE)

.PHONY: cluster
cluster: build ## Start three etcd members, PostgreSQL and five nodes on this machine, in the background
	@tools/setup cluster
	tools/cluster up

.PHONY: cluster-down
cluster-down: ## Stop what `make cluster` started and keep its data (`tools/cluster wipe` deletes the data)
	tools/cluster down

.PHONY: quick
quick: ## Check formatting and lints, and run the fast tests of the pure crates
	rustfmt --edition 2024 --check $$(git ls-files "*.rs")
	cargo clippy $(WORKSPACE) --all-targets -- -D warnings
	cargo test --locked --quiet --tests -p quorate-protocol -p quorate-engine -p quorate-pbft -- $(addprefix --skip ,$(SLOW))

# The long tests that `cargo test` runs often wait for servers, so run one more test than there are cores.
export RUST_TEST_THREADS ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 1)))

# A test process runs many clusters at once, which can exceed the usual limit of 1,024 open files.
MORE_FILES := ulimit -Sn hard;

# ONLY selects the tests whose names contain one of its words.
RUN_TESTS = cargo build $(WORKSPACE) --bin quorate-runner --tests; $(MORE_FILES) \
	$(TARGET)/debug/quorate-runner --tests $(1) --times $(TARGET)/$@.tsv $(ONLY) -- $(WORKSPACE)

.PHONY: test
test: ## Run every test that needs no outside program (ONLY=TEXT selects tests by name)
	@tools/setup build
	@$(call RUN_TESTS,plain)

.PHONY: test-all
test-all: ## Also install and test with etcd, PostgreSQL, the four chains and the signers, and run the long tests
	@tools/setup test
	@$(call RUN_TESTS,all)

.PHONY: test-outside
test-outside: ## Run only the tests with outside programs, without the long tests, as CI does
	@tools/setup test
	@$(call RUN_TESTS,outside)

.PHONY: test-full
test-full: ## Run the long forms of the tests that `make test` and `make limits` shorten
	@tools/setup test
	$(MORE_FILES) cargo test --workspace --locked --tests --no-fail-fast -- --ignored at_full_size

.PHONY: limits
limits: ## Check that PBFT orders 10,000 notes a second, and that a member catches up within 64 MiB
	@tools/setup build
	@# These limits apply to the program as it is released, which uses jemalloc.
	cargo test --workspace --locked --test cli -- --ignored --nocapture --test-threads 1 \
		the_allocator_gets pbft::a_member_comes_back pbft::ten_thousand_notes

.PHONY: nightly
nightly: ## Run the long checks that CI shortens or leaves out, with fresh seeds (hours)
	$(MAKE) --keep-going --jobs 1 HUNT_SECONDS=600 STOPS_PAIR_SECONDS=1800 verify test-all browser sdk trace limits scrape c-library deploy-test network-test boot-test cross spec test-full hunt fuzz load-test invoices spreadsheet bridge-load \
		stops bench-bitcoin bench-chains bench-provider bench-runs upgrade-test spec-full mutants spec-mutants

# `make hunt` runs for HUNT_SECONDS, or runs exactly HUNT_SCHEDULES schedules if that is set. It
# starts at HUNT_SEED, or at a random seed. `make soak` runs for SOAK_MINUTES.
HUNT_SECONDS ?= 120
HUNT_SCHEDULES ?=
HUNT_SEED ?=
SOAK_MINUTES ?= 60

.PHONY: sim
sim: build ## Run the simulator for 20 seconds, starting from a random seed
	$(QUORATE) sim

.PHONY: hunt
hunt: ## Run an optimised simulator on all cores for 2 minutes (HUNT_SECONDS)
	@tools/setup build
	cargo build $(WORKSPACE) --example hunt $(if $(HUNT_SCHEDULES),,--features quorate-sim/jemalloc)
	$(TARGET)/debug/examples/hunt $(if $(HUNT_SCHEDULES),--schedules $(HUNT_SCHEDULES),--seconds $(HUNT_SECONDS)) --threads $$(getconf _NPROCESSORS_ONLN) \
		--seed $(or $(HUNT_SEED),$$(od -An -N5 -tu8 /dev/urandom))

.PHONY: soak
soak: ## Run the simulator for an hour (SOAK_MINUTES), continue after failures, and save them in target/sim
	@tools/setup build
	cargo build --locked --release -p quorate-cli
	$(TARGET)/release/quorate sim --minutes $(SOAK_MINUTES) --keep-going

.PHONY: build-traces
build-traces:
	@tools/setup spec
	cargo build $(WORKSPACE) --example traces

.PHONY: spec
spec: build-traces ## Check the TLA+ specification on small models, and check simulated runs against it
	tools/spec

.PHONY: spec-full
spec-full: build-traces ## Check the TLA+ specification on larger models, and with more simulated runs
	tools/spec --full

.PHONY: spec-mutants
spec-mutants: build-traces ## Check that the TLA+ specification refuses the runs of engines with deliberately inserted bugs
	@tools/setup mutants
	tools/spec --mutants

.PHONY: verify verify-sources verify-crates verify-rustdoc verify-packaged
verify: verify-sources verify-crates verify-rustdoc verify-packaged ## Run every check that needs no test: formatting, lints, docs and dependencies

# These checks compile nothing, so CI can run them beside a build.
verify-sources:
	@tools/setup verify
	rustfmt --edition 2024 --check $$(git ls-files "*.rs")
	$(MAKE) help >/dev/null
	tools/check-circles
	tools/check-protos
	tools/check-alerts
	tools/check-links
	tools/check-guarantees
	tools/check-versions
	$(TOOLS)/bin/actionlint
	$(MAKE) docs
	tools/check-scripts
	sdk/typescript/node_modules/.bin/tsc --project tools/solana
	tools/mutants --check-patches
	tools/pbft-mutants --check

# A check links nothing, so it can skip the build script that compiles jemalloc.
SKIP_JEMALLOC = --config "target.$$(rustc --print host-tuple).jemalloc.rustc-link-lib=[]"
# `cargo clippy -- -D warnings` sets these variables. Without them, `cargo doc` would check every
# crate again before it documents the crates above it.
AS_CLIPPY = RUSTC_WORKSPACE_WRAPPER="$$(rustc --print sysroot)/bin/clippy-driver" \
	CLIPPY_ARGS=-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__

verify-crates: build
	tools/check-arrows
	tools/check-targets
	tools/surface $(QUORATE)
	cargo clippy $(WORKSPACE) --all-targets -- -D warnings

# The next two read most crates a second time, so CI leaves them to `make nightly`.
verify-rustdoc:
	@# Naming an example selects the features of the tests, so cargo reuses what clippy has checked.
	$(AS_CLIPPY) RUSTDOC="$(CURDIR)/tools/rustdoc-check" cargo doc $(WORKSPACE) --no-deps --lib --bins --example seeds

verify-packaged:
	@# tools/release packages the node with these features. Selecting the workspace would add the lab's.
	cargo clippy --locked -p quorate-cli --no-default-features --features jemalloc $(SKIP_JEMALLOC) -- -D warnings

.PHONY: fix
fix: ## Fix formatting and simple lints automatically
	@tools/setup verify
	$(TOOLS)/bin/buf format -w
	cargo clippy $(WORKSPACE) --all-targets --fix --allow-dirty --allow-staged
	rustfmt --edition 2024 $$(git ls-files "*.rs")

.PHONY: mutants
mutants: ## Check that the simulator and the PBFT tests find every deliberately inserted bug
	@tools/setup mutants
	tools/mutants
	tools/pbft-mutants

# How long to fuzz each of the six targets, in seconds on one core.
FUZZ_SECONDS ?= 60

.PHONY: fuzz
fuzz: ## Fuzz decoders, statements, rules, proofs, engines and spreadsheets for a minute each (FUZZ_SECONDS)
	@tools/setup fuzz
	tools/fuzz $(FUZZ_SECONDS)

.PHONY: deny
deny: ## Check all dependencies for licences, sources and banned crates (for advisories, see CONTRIBUTING.md)
	@tools/setup deny
	tools/deny

.PHONY: sbom
sbom: ## Write the software bill of materials to target/quorate.cdx.json (CycloneDX)
	@tools/setup sbom
	tools/sbom

.PHONY: release
release: ## Build quorate, quorate-node and the Debian package reproducibly, into target/dist
	@tools/setup build
	tools/release

.PHONY: interop
interop: build ## Test a dev cluster with grpcurl
	@tools/setup interop
	tools/usual-env python3 tools/interop/run.py $(QUORATE) $(TOOLS)
	PATH=$(TOOLS)/bin:$$PATH tools/usual-env tools/session $(QUORATE) docs/operate/by-hand.md docs/build/clients.md
	PATH=$(TOOLS)/bin:$$PATH tools/usual-env tools/session $(QUORATE) tools/interop/dev.md README.md

# SDKS selects languages, and SDK_SEED selects the mutated proofs and random calls.
SDKS ?= java swift typescript python go dart c
COMMA := ,
SDK_PARTS = sdk $(filter c swift dart,$(SDKS))
SDK_SEED ?= 1
# The packages that `make sdk` also installs in an empty project, where it runs their README examples.
SDKS_INSTALLED ?= $(SDKS)
VECTORS := $(TARGET)/debug/examples/vectors

.PHONY: sdk-build
sdk-build:
	@tools/setup $(SDK_PARTS)
	tools/sdk build $(SDKS)

.PHONY: build-vectors
build-vectors:
	cargo build $(WORKSPACE) --example vectors

# The part of `make sdk` that needs cargo. It links the C library from the crates that are compiled already.
.PHONY: sdk-inputs
sdk-inputs:
	cargo build $(WORKSPACE) --lib --example vectors
	$(VECTORS) $(TARGET)/vectors/fixed
	diff -q --to-file proto/vectors $(TARGET)/vectors/fixed/* || { echo "Run 'make vectors'." >&2; exit 1; }
	$(VECTORS) $(TARGET)/vectors $(SDK_SEED)
	QUORATE_VECTORS=$(TARGET)/vectors cargo test $(WORKSPACE) --tests conformance_vectors

.PHONY: sdk
sdk: build sdk-inputs sdk-build ## Test the SDKs against the vectors and a real cluster, and run their README examples
	$(MAKE) --jobs 2 --output-sync $(addprefix sdk-test-,$(SDKS))

sdk-test-%:
	QUORATE_VECTORS=$(TARGET)/vectors tools/usual-env --downloads tools/sdk test$(if $(filter $*,$(SDKS_INSTALLED)),$(COMMA)install) $*

.PHONY: c-library
c-library: build ## Build the C library alone into target/release, and check every proof of the vectors under valgrind
	@tools/setup c
	cargo build --locked --release -p quorate-ffi
	QUORATE_LIBRARY=$(TARGET)/release/libquorate_ffi.so VALGRIND_STEP=1 tools/usual-env --downloads tools/sdk test,install c

.PHONY: sdk-lint
sdk-lint: sdk-build ## Lint and type-check the SDKs, and check that their generated code is current
	tools/sdk lint $(SDKS)
	cd tools/jaeger/elasticsearch && go vet -trimpath -gcflags=all=-dwarf=false ./...
	@# `go vet` would compile the whole Cosmos SDK again.
	gofmt -d tools/cosmos/*.go | diff /dev/null -

.PHONY: sdk-generate
sdk-generate: ## Regenerate the committed code of the SDKs, and format them
	@tools/setup $(SDK_PARTS)
	tools/sdk generate $(SDKS)

.PHONY: vectors
vectors: build-vectors ## Rewrite the conformance vectors of proofs and calls
	$(VECTORS) proto/vectors

# SUITES selects files in tools/browser.
SUITES ?= run lists requests runs months payroll people payees codes proxy books

.PHONY: browser
browser: build ## Test the web pages and the HTTP API in Chromium, and save screenshots in target/pictures
	@tools/setup browser bitcoin
	$(MAKE) --jobs 2 --output-sync $(addprefix browser-,$(SUITES))

browser-%:
	tools/usual-env node tools/browser/$*.mjs $(QUORATE) $(TOOLS) $(TARGET)/pictures

.PHONY: deploy-test
deploy-test: build ## Follow docs/operate/deploy.md with the Debian package and docs/recover/money.md, and check the Helm chart
	@tools/setup deploy
	$(MAKE) --jobs 2 --output-sync deploy-test-package deploy-test-withdrawal

.PHONY: deploy-test-package deploy-test-withdrawal
deploy-test-package:
	PYTHONPATH=tools PATH=$(TOOLS)/bin:$$PATH tools/usual-env python3 -B tools/deploy/test_page.py $(QUORATE) $(TOOLS)
	PYTHONPATH=tools PATH=$(TOOLS)/bin:$$PATH tools/usual-env $(TOOLS)/moto/bin/python -B tools/deploy/test_chart.py $(QUORATE)

deploy-test-withdrawal:
	PYTHONPATH=tools PATH=$(TOOLS)/bin:$$PATH tools/usual-env $(TOOLS)/withdraw/bin/python -B tools/deploy/test_withdrawal.py $(QUORATE) $(TOOLS)
	tools/usual-env python3 -B tools/deploy/test_setup.py

.PHONY: network-test
network-test: build ## As root, test clusters on hosts whose network fails (SCENARIO=TEXT selects scenarios by name)
	@[ "$$(id -u)" != 0 ] || tools/setup network
	PYTHONPATH=tools:tools/deploy tools/usual-env python3 -B -m network.run $(QUORATE) $(TOOLS) $(SCENARIO)

.PHONY: boot-test
boot-test: build ## Run the Debian package under real systemd in QEMU, with two accounts, a gateway and a reboot
	@tools/setup boot
	tools/usual-env tools/boot/run $(QUORATE) $(TOOLS)

.PHONY: compose-test
compose-test: build ## Run the services of docker/compose.yaml as plain processes, and decide a ballot
	@tools/setup compose
	PYTHONPATH=tools tools/usual-env python3 -B tools/compose/check.py $(QUORATE) $(TOOLS)

SYSTEMS ?= macos arm64

.PHONY: cross
cross: ## Type-check the demo for macOS, and run it on emulated Linux arm64 (SYSTEMS=macos or arm64 selects one)
	@tools/setup $(SYSTEMS)
	tools/cross/run $(SYSTEMS)

.PHONY: trace
trace: build ## Run four ballots and three requests with a real Jaeger, and check their traces
	@tools/setup trace
	tools/usual-env python3 tools/trace/run.py $(QUORATE) $(TOOLS)/bin/jaeger $(if $(TRACE_TABLE),--write $(TRACE_TABLE))
	tools/usual-env python3 tools/trace/second_try.py $(QUORATE) $(TOOLS)/bin/jaeger

.PHONY: scrape
scrape: build ## Scrape a dev cluster with a real Prometheus, and run the queries of the dashboards and alerts
	@tools/setup scrape
	tools/usual-env python3 tools/scrape/run.py $(QUORATE) $(TOOLS)

.PHONY: bench
bench: ## Measure ballots a second, or run other benchmarks (ONLY=list names them)
	@$(MAKE) --jobs 1 $(addprefix bench-,$(or $(ONLY),ballots))

include tools/benchmarks.mk

.PHONY: solana-validator
solana-validator: ## Run Solana's tests on the `solana-test-validator` in PATH instead of LiteSVM
	@tools/setup test
	cargo test $(WORKSPACE) --test cli --no-run
	$(MORE_FILES) tools/solana/on-validator cargo test $(WORKSPACE) --test cli -- --ignored --skip at_full_size --skip bench --test-threads 1 on_solana multisig::solana::

# STOPS_ROUNDS is `all`, `none`, or names of rounds or parts of them, such as
# "pause-during clock account stops-before-restore+cut-off". STOPS_JOBS rounds run side by side. Then
# rounds with two mishaps begin for STOPS_PAIR_SECONDS, from STOPS_SEED or from a random seed.
export STOPS_CHAINS ?= ethereum bitcoin cosmos solana
export STOPS_ROUNDS ?= all
export STOPS_JOBS ?= 4
export STOPS_PAIR_SECONDS ?= 0
STOPS_SEED ?=

.PHONY: stops
stops: ## Try each stop against each mishap, and compare all answers and alerts with the payees' balances (STOPS_CHAINS, STOPS_ROUNDS)
	@tools/setup test scrape
	$(MORE_FILES) STOPS_SEED=$(or $(STOPS_SEED),$$(($$(od -An -N4 -tu4 /dev/urandom)))) \
		cargo test $(WORKSPACE) --test cli -- --ignored --nocapture stops::each_stop_holds

.PHONY: invoices
invoices: ## Pay 200 invoices on geth with the Amsterdam fork, while nodes of the five trustees are killed (5 minutes)
	@tools/setup test
	cargo test $(WORKSPACE) --test cli -- --ignored --nocapture geth::two_hundred_invoices

.PHONY: spreadsheet
spreadsheet: ## Pay a spreadsheet of 200 rows on geth, with one row tampered with, one declined and one node down
	@tools/setup test
	cargo test $(WORKSPACE) --test cli -- --ignored --nocapture two_hundred_rows

.PHONY: libreoffice
libreoffice: ## Have LibreOffice Calc save 200 workbooks of payments, and read them (needs soffice)
	@tools/setup build
	cargo test $(WORKSPACE) --test sheet -- --ignored libreoffice

.PHONY: bridge-load
bridge-load: ## Let a watcher catch up on 100,000 blocks, and on 1,000 events in one block
	@tools/setup test
	cargo test --workspace --locked --test cli -- --ignored --nocapture a_watcher_catches_up

.PHONY: load-test
load-test: ## Run 1,000 ballots on ten nodes with t = 7 and three liars, and check that each liar is banned and nothing is paid twice
	@tools/setup build
	cargo test $(WORKSPACE) --test cli -- --ignored --nocapture three_liars_among_ten

include tools/upgrade.mk

.PHONY: descriptor
descriptor: ## Write the protobuf descriptor set of the API to target/quorate.binpb
	@tools/setup verify
	@mkdir -p $(TARGET)
	$(TOOLS)/bin/buf build -o $(TARGET)/quorate.binpb
	@echo "$(TARGET)/quorate.binpb"
