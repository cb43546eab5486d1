# `make upgrade-test`. The Makefile includes this file. docs/reference/releases.md lists the
# releases, and crates/commands/cli/tests/common/release.rs reads these variables.

# The releases to upgrade from. Only their binaries are needed.
export UPGRADE_FROM ?= 0.1.0-p3 0.1.0-p8 0.1.0-p9 0.2.0 0.3.0

# Each release is built from its commit, unless its variable has the absolute path of a binary.
export BINARY_0_1_0_p3 ?= $(TARGET)/8165bff/target/debug/quorate
export BINARY_0_1_0_p8 ?= $(TARGET)/e773596/target/debug/quorate
export BINARY_0_1_0_p9 ?= $(TARGET)/e47e296/target/debug/quorate
export BINARY_0_2_0 ?= $(TARGET)/ab830a9/target/debug/quorate
export BINARY_0_3_0 ?= $(TARGET)/30c0514/target/debug/quorate

# The Python and TypeScript tests of the last release run against today's nodes.
LAST_RELEASE := 0.3.0
LAST_RELEASE_COMMIT := 30c0514

binary_of = $(or $(BINARY_$(subst -,_,$(subst .,_,$(1)))),$(error UPGRADE_FROM names $(1), which is not a release in tools/upgrade.mk))

$(TARGET)/%/target/debug/quorate:
	mkdir -p $(TARGET)/$*
	git archive $* | tar -x -C $(TARGET)/$*
	cd $(TARGET)/$* && cargo build --locked --target-dir target -p quorate-cli

define TEST_UPGRADES
@tools/setup test
$(MORE_FILES) cargo test $(WORKSPACE) --test cli -- --ignored --nocapture $(or $(ONLY),after_the_upgrade)
endef

# The release's own scripts install the versions of tools that it pins. They link those into another
# directory, so that this checkout keeps its own versions.
RELEASED := $(TARGET)/$(LAST_RELEASE_COMMIT)
define TEST_RELEASED_SDKS
mkdir -p $(RELEASED)
git archive $(LAST_RELEASE_COMMIT) | tar -x -C $(RELEASED)
cp .python-version $(RELEASED)
QUORATE_TOOLS_DIR=$(RELEASED)/target/tools $(RELEASED)/tools/setup sdk
QUORATE_TOOLS_DIR=$(RELEASED)/target/tools QUORATE_BIN=$(QUORATE) tools/usual-env --downloads $(RELEASED)/tools/sdk build,test python typescript
endef

# ONLY=sdk selects the SDKs' tests, which need no earlier binary. Any other word selects Rust tests.
tests_upgrades = $(if $(filter sdk,$(ONLY)),,yes)
tests_released_sdks = $(if $(ONLY),$(filter sdk,$(ONLY)),$(filter $(LAST_RELEASE),$(UPGRADE_FROM)))

.PHONY: upgrade-test
upgrade-test: $(if $(tests_upgrades),$(foreach release,$(UPGRADE_FROM),$(call binary_of,$(release))))
upgrade-test: $(if $(tests_released_sdks),build)
upgrade-test: ## Upgrade clusters of earlier releases under load, and run the last release's SDK tests (UPGRADE_FROM=0.3.0 selects one release)
	$(if $(tests_upgrades),$(TEST_UPGRADES))
	$(if $(tests_released_sdks),$(TEST_RELEASED_SDKS))
