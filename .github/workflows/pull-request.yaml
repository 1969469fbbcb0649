# `make test-all` in parallel parts, and the site. The run on main fills the caches that pull requests read.
name: pull request

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-deny
      - run: go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
      - run: make lint deny

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        target: [test, test-sim, test-clients, test-failures, test-programs, test-snippets, test-suites]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The table of values runs the SDKs of the last release.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          cache: ${{ matrix.target }}
      - if: matrix.target == 'test-clients'
        run: sudo apt-get update && sudo apt-get install -y --no-install-recommends libfaketime
      - run: make ${{ matrix.target }}

  docs:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make test-docs
