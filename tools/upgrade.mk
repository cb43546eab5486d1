# `make upgrade-test`. The Makefile includes this file. docs/reference/releases.md lists the
# releases, and crates/commands/cli/tests/common/release.rs reads these variables.

# The releases to upgrade from. Only their binaries are needed.
export UPGRADE_FROM ?= 0.1.0-p3 0.1.0-p8 0.1.0-p9 0.2.0

# Each release is built from its commit, unless its variable has the absolute path of a binary.
export BINARY_0_1_0_p3 ?= $(TARGET)/8165bff/target/debug/quorate
export BINARY_0_1_0_p8 ?= $(TARGET)/e773596/target/debug/quorate
export BINARY_0_1_0_p9 ?= $(TARGET)/e47e296/target/debug/quorate
export BINARY_0_2_0 ?= $(TARGET)/ab830a9/target/debug/quorate

binary_of = $(or $(BINARY_$(subst -,_,$(subst .,_,$(1)))),$(error UPGRADE_FROM names $(1), which is not a release in tools/upgrade.mk))

$(TARGET)/%/target/debug/quorate:
	mkdir -p $(TARGET)/$*
	git archive $* | tar -x -C $(TARGET)/$*
	cd $(TARGET)/$* && cargo build --locked --target-dir target -p quorate-cli

.PHONY: upgrade-test
upgrade-test: $(foreach release,$(UPGRADE_FROM),$(call binary_of,$(release)))
upgrade-test: ## Build earlier releases from git, and upgrade their clusters under load (UPGRADE_FROM=0.2.0 selects one)
	@tools/setup test
	$(MORE_FILES) cargo test $(WORKSPACE) --test cli -- --ignored --nocapture $(or $(ONLY),after_the_upgrade)
