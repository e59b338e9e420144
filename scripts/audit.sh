#!/bin/sh
# Writes CycloneDX bills of materials, and checks the dependencies. Every step runs, also after another one has failed.
set -u
out=.cache/sbom
status=0
step() { "$@" || { echo "FAILED: $*" >&2; status=1; }; }

for tool in syft cargo-deny; do
    command -v "$tool" >/dev/null || { echo "$tool is missing: install it, for example from conda-forge." >&2; exit 1; }
done
mkdir -p "$out"
for package in sequencer sequencer-operator; do
    step "$UV" export --quiet --frozen --no-dev --package "$package" --format cyclonedx1.5 --output-file "$out/$package.cdx.json"
done
step env SYFT_CHECK_FOR_APP_UPDATE=false syft --quiet file:node/Cargo.lock --output "cyclonedx-json=$out/rust.cdx.json"
step env -C node cargo-deny --locked check licenses sources
step env -C node cargo-deny --locked check advisories
step "$UV" export --quiet --frozen --no-dev --all-packages --no-emit-workspace --output-file "$out/requirements.txt"
step "$UV" tool run --quiet pip-audit --strict --disable-pip --requirement "$out/requirements.txt"
exit "$status"
