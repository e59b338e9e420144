# Publishes the release of a tag such as v0.5.0. README.md in this folder lists the settings that it needs.
name: release
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/changes.yml
  # The build runs the code of many dependencies, so it gets no right to publish.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - name: Check that the tag names the version
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" pyproject.toml
      - uses: ./.github/actions/prepare
      - run: make release
      - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
        with:
          name: dist
          path: dist
          if-no-files-found: error
  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          name: dist
          path: dist
      - uses: ./.github/actions/prepare
      - name: Log in to the registry
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
      # A registry takes only names in lower case.
      - run: make push REGISTRY="ghcr.io/${GITHUB_REPOSITORY,,}"
      - run: helm push dist/pushed/sequencer-*.tgz "oci://ghcr.io/${GITHUB_REPOSITORY,,}/charts"
      - run: gh release create "$GITHUB_REF_NAME" dist/pushed/* --verify-tag --notes "CHANGELOG.md lists the changes."
  python-index:
    needs: publish
    if: vars.PUBLISH_WHEELS == 'true'
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
        with:
          name: dist
          path: dist
      - uses: ./.github/actions/prepare
      - run: make .cache/uv-bootstrap/bin/uv
      - run: .cache/uv-bootstrap/bin/uv publish --trusted-publishing always dist/*.whl
