# Attaches the output of `make release` and `make sbom` to a tag such as v1.2.3. The release is a
# draft, which a maintainer publishes once CI has passed for that commit.
#
# This workflow has been checked with actionlint, but it has never run.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # A binary that is linked with the runner's newer glibc may not start on Debian 12.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Let root read the commit's time, which a reproducible build needs
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install Python, which is too old in Debian 12
        run: |
          micromamba create -y -p /opt/python -c conda-forge "python=$(cat .python-version)"
          ln -s /opt/python/bin/python3 /usr/local/bin/python3
      - name: Check that the tag names the version of the packages
        run: |
          tools/setup sbom
          tools/check-versions "${GITHUB_REF_NAME#v}"
      - run: make release sbom
      - run: cp target/quorate.cdx.json target/dist/
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: target/dist/quorate*
          if-no-files-found: error

  # This is a job of its own, so that no dependency's build script runs with the right to write.
  attach:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: dist
      - run: sha256sum --check ./*.sha256
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          notes="$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/docs/operate/upgrading.md"
          gh release create "$GITHUB_REF_NAME" quorate* --draft --verify-tag \
            --title "Quorate ${GITHUB_REF_NAME#v}" --notes "Read [how to upgrade]($notes) first."
