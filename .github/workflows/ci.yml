name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

env:
  CARGO_INCREMENTAL: "0"
  MOSAIK_PRESET: local
  # The jobs keep third-party builds with rust-cache instead.
  MOSAIK_CI_CACHE: ""
  # A newer clippy has new warnings, which would fail an unrelated change.
  RUSTUP_TOOLCHAIN: "1.100.1"

defaults:
  run:
    shell: bash

jobs:
  linux:
    name: ${{ matrix.steps }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        steps:
          - fmt tidy manual receipts
          - python outside demo examples sdk simulator
          - deploy test
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ strategy.job-index }}
          cache-on-failure: true
      - name: Install the manual's tools
        if: contains(matrix.steps, 'manual')
        run: |
          sudo apt-get update
          cargo install --locked mdbook --version '^0.5'
      - name: Prepare the tests with network namespaces
        if: contains(matrix.steps, 'test')
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends iproute2 nftables tmux nginx-light caddy
          sudo sysctl --write kernel.apparmor_restrict_unprivileged_userns=0
      - uses: mamba-org/setup-micromamba@v2
        if: contains(matrix.steps, 'test')
      - run: .ci/run ${{ matrix.steps }}

  # The third-party data is not in the repository. Without the variable, as in a fork, this job
  # shows as skipped.
  vectors:
    if: vars.MOSAIK_VECTORS_URL != ''
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      ARCHIVE: ${{ vars.MOSAIK_VECTORS_URL }}
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: Swatinem/rust-cache@v2
      - run: |
          export MOSAIK_VECTORS="$RUNNER_TEMP/vectors"
          mkdir "$MOSAIK_VECTORS"
          curl --fail --location "$ARCHIVE" | tar --extract --gzip --directory "$MOSAIK_VECTORS"
          .ci/run vectors

  # Reports first, because it builds neither the tool nor the services.
  library:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
      - run: cargo xtask test --library

  python-versions:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: |
            3.10
            3.15
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
      - run: cargo xtask python versions

  other-systems:
    runs-on: ${{ matrix.system }}
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        system: [macos-15, windows-2025]
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v6
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
      - run: cargo run --locked -- demo --seconds 5
      - run: cargo xtask test
