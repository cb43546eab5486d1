# This workflow has been checked with actionlint, but it has never run.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  # An advisory can appear while the code stays the same.
  schedule:
    - cron: "17 5 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    # A run without a cache also compiles the test servers.
    timeout-minutes: 180
    container:
      # Quorate is tested on Debian 12, where tools/setup installs the system packages as root.
      image: rust:1.100-bookworm
      # The tests kill servers, whose orphans need an init process, and keep their files in /dev/shm.
      options: --init --shm-size 4g
      volumes:
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
    steps:
      - name: Make room on the hosted runner's disk for the builds and the tools
        if: runner.environment == 'github-hosted'
        run: find /unused -mindepth 2 -delete
      - uses: actions/checkout@v5
        with:
          # The checks of the proto files and of Compose read earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - name: Let root use the checkout, which belongs to the runner's user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - name: Install Maven
        run: |
          curl -fsSL https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz | tar -xz -C /opt
          echo /opt/apache-maven-3.10.3/bin >>"$GITHUB_PATH"
      # tools/setup also takes Dart and Docker Compose from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install Python and GCC, which are too old in Debian 12
        run: |
          micromamba create -y -p /opt/python -c conda-forge "python=$(cat .python-version)"
          ln -s /opt/python/bin/python3 /usr/local/bin/python3
          micromamba create -y -p /opt/gcc -c conda-forge gcc_impl_linux-64=16
          # The compiler must use Debian's headers and libraries, instead of those from conda-forge.
          cat >/usr/local/bin/cc <<'END'
          #!/bin/sh
          exec /opt/gcc/bin/x86_64-conda-linux-gnu-cc --sysroot=/ -idirafter /usr/include/x86_64-linux-gnu -B/usr/lib/x86_64-linux-gnu "$@"
          END
          chmod +x /usr/local/bin/cc
      - uses: actions/cache@v4
        with:
          path: ~/.cache/quorate/tools
          key: tools-${{ hashFiles('.python-version', 'tools/setup', 'tools/*/go.sum') }}
      - run: .ci/run

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check the Rust dependencies against RustSec's advisories
        run: |
          git clone --depth 1 https://github.com/RustSec/advisory-db "$RUNNER_TEMP/advisory-db"
          QUORATE_ADVISORY_DB="$RUNNER_TEMP/advisory-db" make deny
