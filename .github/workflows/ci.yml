name: CI

on:
  pull_request:
  push:
    branches: [main]
    tags: ["v*"]

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The stages install Debian's packages as root.
    container:
      # A newer clippy may have new warnings.
      image: rust:1.100-trixie
      options: --init
    steps:
      - uses: actions/checkout@v6
      - name: Install what the stages do not
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
      - uses: actions/setup-python@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - run: .ci/run

  dependencies:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - run: cargo install --locked cargo-deny --version '^0.19'
      - run: cargo deny --locked --workspace check advisories licenses sources bans

  packages:
    if: github.ref_type == 'tag'
    needs: [checks, dependencies]
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
      - run: rustup update stable
      - run: node/package/build
      - name: Check that the tag names this version
        run: test -f "target/packages/seedlog-${GITHUB_REF_NAME#v}-linux-x86_64.tar.gz"
      - uses: actions/upload-artifact@v6
        with:
          name: packages
          path: target/packages

  image:
    if: github.ref_type == 'tag'
    needs: [checks, dependencies]
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, arch: amd64 }
          - { runner: ubuntu-24.04-arm, arch: arm64 }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v6
      - run: |
          docker build --tag "seedlog:${GITHUB_REF_NAME#v}" .
          docker save "seedlog:${GITHUB_REF_NAME#v}" | gzip > image.tar.gz
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ matrix.arch }}
          path: image.tar.gz
