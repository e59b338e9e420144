# What a change must pass. A release calls it too.
name: changes
on:
  pull_request:
  push:
    branches: [main]
  workflow_call:
permissions:
  contents: read
concurrency:
  group: changes-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          # The tests build the latest release from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      # As root, the tests install the packages that they need.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make test
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" make test-more
      - if: failure()
        uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: failures
          path: .cache/e2e-failures
          include-hidden-files: true
          if-no-files-found: ignore
  docs:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: make docs
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: site
          path: .cache/site
          include-hidden-files: true
          if-no-files-found: error
