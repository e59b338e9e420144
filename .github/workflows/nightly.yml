# The suite on kind, and the simulator and all histories with seeds that no run has played before.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        # Exact names, so that a suite runs although it has passed on this commit.
        suite:
          - kind
          - life
          - life-application
          - life-backups
          - life-fix
          - life-operator
          - life-readers
          - life-repairs
          - sim
    env:
      SUITE: ${{ matrix.suite }}
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      # The run determines the first seed: each night plays new seeds, and a repeated job plays the same ones.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make soak SUITES="$SUITE" FIRST="${GITHUB_RUN_ID}00000"
      - if: failure()
        uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: failures-${{ matrix.suite }}
          path: .cache/e2e-failures
          include-hidden-files: true
          if-no-files-found: ignore
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - run: cargo install --locked cargo-deny
      - run: make audit
