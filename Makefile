# Continuous integration runs the same recipes. `make help` lists the targets.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
MAKEFLAGS += --no-builtin-rules

# The system's Python installs uv and runs small scripts; everything else runs in .venv.
PYTHON ?= $(shell for p in python3 python3.14 python3.13 python3.12 python3.11; do \
	"$$p" -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null && { echo "$$p"; break; }; done)
CARGO_HOME ?= $(HOME)/.cargo
export PYTHON
export PATH := $(CARGO_HOME)/bin:$(PATH)
# An active virtual environment must not change where packages are installed.
unexport VIRTUAL_ENV UV_PROJECT_ENVIRONMENT PYTHONPATH PYTHONHOME
# Tests start hundreds of Python processes. Without cached bytecode, each would compile its imports for two seconds.
unexport PYTHONDONTWRITEBYTECODE
# uv uses the CA certificates of the host, which may include those of a company's proxy, or its own if there are none.
ifneq ($(wildcard /etc/ssl/certs/ca-certificates.crt),)
export UV_SYSTEM_CERTS ?= true
endif

UV := .cache/uv-bootstrap/bin/uv
BIN := .venv/bin
INSTALLED := .venv/.installed
RUST_READY := .cache/rust-ready
# cargo runs inside node/, where rust-toolchain.toml is.
CARGO := cd node && cargo
# Excludes the Python binding: maturin builds it into .venv, and tests in Python cover it.
RUST_PACKAGES := --workspace --exclude sequencer-python
SIMULATOR_AS_SHIPPED := --locked --profile sim -p sequencer-sim --bin sequencer-sim
# The known bugs are compiled in, but off unless a run activates one, so that all suites share one build.
SIMULATOR := --features mutations $(SIMULATOR_AS_SHIPPED)
# Crates that the Python module links: all except the simulator.
NATIVE_CRATES := $(filter-out sim,$(patsubst node/crates/sequencer-%,%,$(wildcard node/crates/sequencer-*)))
NATIVE_SOURCES := $(foreach crate,$(NATIVE_CRATES),$(wildcard $(addprefix node/crates/sequencer-$(crate)/,\
	Cargo.toml src/*.rs src/*/*.rs src/*/*/*.rs)))

PAYMENTS := node/python/sequencer/local/payments

SEEDS ?= 1000
# The commit determines the first seed: each commit tests new seeds, and a repeated run tests the same ones.
COMMIT_SEED = $(or $(shell git rev-parse --short=7 HEAD 2>/dev/null | "$(PYTHON)" -c 'print(int(input(), 16) * 100_000)' 2>/dev/null),1)
FIRST ?= $(COMMIT_SEED)
SEED ?= 1
# What the simulator runs: `messages` between members, or `streams` with connection handling.
WORLD ?= messages
STREAM_SEEDS ?= 150
# Options of `make life`, such as LIFE=--story. By default it also plants the known faults.
LIFE ?= --mutations
LIFE_SEEDS := $(if $(filter file,$(origin SEEDS)),200,$(SEEDS))
BACKUP_SEEDS := $(if $(filter file,$(origin SEEDS)),50,$(SEEDS))
# Histories of backups that `make life` plays; these are known to pass.
LIFE_BACKUP_FIRST ?= 20000
LIFE_BACKUP_SEEDS ?= 50
OPERATOR_SEEDS := $(if $(filter file,$(origin SEEDS)),200,$(SEEDS))
# The same for histories of the operator.
LIFE_OPERATOR_FIRST ?= 1
LIFE_OPERATOR_SEEDS ?= 80
SOAK_OPERATOR_SEEDS ?= 5000
FIX_SEEDS := $(if $(filter file,$(origin SEEDS)),200,$(SEEDS))
# The same for histories of FIX sessions.
LIFE_FIX_FIRST ?= 1
LIFE_FIX_SEEDS ?= 30
SOAK_FIX_SEEDS ?= 3000
READER_SEEDS := $(if $(filter file,$(origin SEEDS)),200,$(SEEDS))
LIFE_READER_FIRST ?= 1
LIFE_READER_SEEDS ?= 60
SOAK_READER_SEEDS ?= 5000
APPLICATION_SEEDS := $(if $(filter file,$(origin SEEDS)),200,$(SEEDS))
# Histories of the application that `make life` plays. Each commit tests new ones.
LIFE_APPLICATION_SEEDS ?= 100
SOAK_APPLICATION_SEEDS ?= 5000
SOAK_LIFE_SEEDS ?= 5000
SOAK_BACKUP_SEEDS ?= 2000
SOAK_SEEDS ?= 50000
SOAK_FUZZ_SECONDS ?= 600
SOAK_MUTATIONS_FROM ?= 1 10001 20001 30001 40001
SOAK_CHAOS ?= 1 2 3 4 5 6
SOAK_EXCHANGES ?= 1 2 3 4 5 6 7 8 9 10
SUITES ?= test-python test-process chaos test-released e2e test-rust check sim second-opinion sim-mutations life

PROCESS_TESTS ?= tests/process
QUICK_PROCESS_TESTS := $(addprefix tests/process/,node/test_durability.py service/test_service.py service/test_promotion.py \
	backup/test_restore.py gateway/test_gateway.py)

# Options of the chaos suite, such as CHAOS='--seed 7'.
CHAOS ?=

# Name and options of a benchmark, such as BENCH='compare --rounds 1'.
BENCH ?= compare

# Folder of `make release` and `make push`. REGISTRY has no default, so that nothing is pushed by accident.
DIST ?= dist
# The tools of a release have an environment of their own, so a release needs no `make setup`.
RELEASE = UV_PROJECT_ENVIRONMENT=.cache/release-tools $(UV) run --quiet --locked --only-group release --python "$(PYTHON)" \
	python -m scripts.release --folder "$(DIST)"

# Word in the names of the end-to-end tests to run; all tests by default.
K ?=

# Command that `make soak-kind` runs in place of its tests, such as RUN='make e2e K=word'.
RUN ?=

.PHONY: help setup build check fix gen unit quick test rust-tests released-builds test-rust test-python test-process test-released chaos chaos-released sim \
	second-opinion sim-mutations life life-application life-backups life-operator life-fix life-readers sim-teeth bench-core soak soak-kind replay run demo story demo-down bench e2e e2e-programs e2e-down images release push audit clean

help:  ## List the targets.
	@echo "usage: make TARGET [NAME=value]"
	@echo
	@sed -nE 's/^([a-z0-9-]+):.*  ## (.*)$$/\1\t\2/p' Makefile | while IFS=$$'\t' read -r target text; do \
		printf '  %-16s %s\n' "$$target" "$$text"; done
	@echo
	@echo "Start with 'make test'. It installs missing tools, but only in this directory and in $(CARGO_HOME)."

setup: $(INSTALLED)  ## Install the tools and both packages into .venv, and Rust if it is missing.

build: setup  ## Build the Rust workspace. `make setup` builds the packages in .venv.
	$(CARGO) build $(RUST_PACKAGES) --locked

check: setup  ## Check format, lint, types and import order of Python and Rust; changes no file.
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	MYPYPATH=$(PAYMENTS) $(BIN)/mypy $(filter-out $(PAYMENTS)/test_%,$(wildcard $(PAYMENTS)/*.py))
	$(BIN)/lint-imports --no-cache --no-logo
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --features sequencer-sim/mutations --all-targets --locked -- -D warnings

fix: setup  ## Format the code, and fix what the linter can fix.
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .
	$(CARGO) fmt --all

gen: $(UV) $(RUST_READY)  ## Regenerate uv.lock, test vectors, resource definitions and reference pages. Review the diff.
	$(UV) lock --python "$(PYTHON)"
	$(UV) sync --locked --python "$(PYTHON)" --quiet
	$(UV) export --quiet --frozen --only-group exchange --no-header --output-file examples/exchange/requirements.txt
	cd node && REGENERATE_VECTORS=1 cargo test -p sequencer-wire --locked --test suite vectors::
	$(BIN)/python scripts/generate_reference.py
	$(BIN)/python scripts/generate_operator.py
	PYTHONPATH=.:tests $(BIN)/python -m support.fix.cases

unit: setup  ## Run the unit tests of both languages, in seconds once built.
	$(CARGO) test --quiet $(RUST_PACKAGES) --lib --locked
	$(BIN)/pytest -q -n auto --dist worksteal tests/unit

quick: setup  ## Run the checks that catch most faults, in five to ten minutes: no Kubernetes, releases or chaos, and few processes.
	@SEEDS=300 STREAM_SEEDS=50 PROCESS_TESTS="$(QUICK_PROCESS_TESTS)" "$(PYTHON)" scripts/suites.py "$(MAKE)" check test-python test-process sim

test: setup  ## Run all suites that a change must pass, and print their durations. SUITES="check sim" selects some.
	@"$(PYTHON)" scripts/suites.py "$(MAKE)" $(SUITES)

rust-tests: setup  ## Compile the Rust tests ahead of `make test-rust`.
	$(CARGO) test $(RUST_PACKAGES) --locked --no-run

test-rust: setup  ## Run all Rust tests, including short fuzz runs of the decoders.
	$(CARGO) test $(RUST_PACKAGES) --locked --no-fail-fast

test-python: setup  ## Run all Python tests except those of second-opinion, test-process and test-released.
	$(BIN)/pytest -n auto --dist worksteal tests --ignore=tests/simulation --ignore=tests/process --ignore=tests/released

test-process: setup  ## Test real processes: nodes, services and gateways run under load, crash and restart; then audit the log.
	$(BIN)/pytest -n 4 --dist loadfile $(PROCESS_TESTS)

released-builds: setup  ## Build the releases from the history of the repository, ahead of `make test-released`.
	@PYTHONPATH=.:tests $(BIN)/python -m released.build

test-released: released-builds  ## Run the releases together with this build: in one cluster, service and gateway group, and on each other's data.
	$(BIN)/pytest -n 3 --dist loadfile tests/released

chaos: setup  ## Run an exchange while networks, processes and disks fail, and audit every message. The commit determines the faults.
	PYTHONPATH=.:tests:examples/exchange $(BIN)/python -m chaos --seconds 90 $(CHAOS)

chaos-released: setup  ## Run the chaos suite with nodes that change between the latest release and this build at each restart.
	PYTHONPATH=.:tests:examples/exchange $(BIN)/python -m chaos --released --seconds 40 $(CHAOS)

sim: setup  ## Simulate SEEDS=1000 clusters with faults, and check all invariants. Each commit tests new seeds; FIRST=1 sets the first.
	$(CARGO) run $(SIMULATOR) -- run --first $(FIRST) --seeds $(SEEDS)
	$(CARGO) run $(SIMULATOR) -- run --world streams --first $(FIRST) --seeds $(STREAM_SEEDS)

second-opinion: setup  ## Check traces of the simulator with an independent checker, which shares no code with the core.
	$(CARGO) build $(SIMULATOR)
	$(BIN)/pytest tests/simulation

sim-mutations: setup  ## Mutation testing: inject each known bug in turn; the simulator must find every one.
	$(CARGO) run $(SIMULATOR) -- mutations --hints

life: setup  ## Play SEEDS=200 lives of a service against an oracle, and plant the known faults. Each commit tests new seeds; FIRST=1 sets the first.
	PYTHONPATH=.:tests $(BIN)/python -m life --first $(FIRST) --seeds $(LIFE_SEEDS) $(LIFE)
	$(if $(filter file,$(origin LIFE)),PYTHONPATH=.:tests $(BIN)/python -m life.application --first $(FIRST) --seeds $(LIFE_APPLICATION_SEEDS) $(LIFE))
	$(if $(filter file,$(origin LIFE)),PYTHONPATH=.:tests $(BIN)/python -m life.backups --first $(LIFE_BACKUP_FIRST) --seeds $(LIFE_BACKUP_SEEDS) $(LIFE))
	$(if $(filter file,$(origin LIFE)),PYTHONPATH=.:tests $(BIN)/python -m life.operator --first $(LIFE_OPERATOR_FIRST) --seeds $(LIFE_OPERATOR_SEEDS) $(LIFE))
	$(if $(filter file,$(origin LIFE)),PYTHONPATH=.:tests $(BIN)/python -m life.fix --first $(LIFE_FIX_FIRST) --seeds $(LIFE_FIX_SEEDS) $(LIFE))
	$(if $(filter file,$(origin LIFE)),PYTHONPATH=.:tests $(BIN)/python -m life.readers --first $(LIFE_READER_FIRST) --seeds $(LIFE_READER_SEEDS) $(LIFE))

life-application: setup  ## Play SEEDS=200 histories of three services, a reader and a client against an oracle, and plant the known faults. Each commit tests new seeds; FIRST=1 sets the first.
	PYTHONPATH=.:tests $(BIN)/python -m life.application --first $(FIRST) --seeds $(APPLICATION_SEEDS) $(LIFE)

life-backups: setup  ## Play SEEDS=50 histories of backups and restores against an oracle, and plant the known faults. Each commit tests new seeds; FIRST=1 sets the first.
	PYTHONPATH=.:tests $(BIN)/python -m life.backups --first $(FIRST) --seeds $(BACKUP_SEEDS) $(LIFE)

life-operator: setup  ## Play SEEDS=200 histories of clusters on a model of Kubernetes, and plant the known faults. Each commit tests new seeds; FIRST=1 sets the first.
	PYTHONPATH=.:tests $(BIN)/python -m life.operator --first $(FIRST) --seeds $(OPERATOR_SEEDS) $(LIFE)

life-readers: setup  ## Play SEEDS=200 histories of readers and sinks against an oracle, and plant the known faults. Each commit tests new seeds; FIRST=1 sets the first.
	PYTHONPATH=.:tests $(BIN)/python -m life.readers --first $(FIRST) --seeds $(READER_SEEDS) $(LIFE)

life-fix: setup  ## Play SEEDS=200 histories of FIX sessions against a reference counterparty, and plant the known faults. Each commit tests new seeds; FIRST=1 sets the first.
	PYTHONPATH=.:tests $(BIN)/python -m life.fix --first $(FIRST) --seeds $(FIX_SEEDS) $(LIFE)

sim-teeth: sim-mutations  ## Old name of sim-mutations.

bench-core: setup  ## Measure appends by core and storage in one thread, and the recovery scan.
	$(CARGO) bench --locked -p sequencer-runtime --bench core

bench: setup  ## Measure this project beside others, and write docs/reference/benchmarks.md. That takes half an hour. BENCH='compare --only synced' repeats one table; BENCH=--help lists all.
	$(UV) sync --locked --inexact --group bench --python "$(PYTHON)" --quiet
	$(BIN)/python -m bench $(BENCH)

soak: setup  ## Run the long tests: SOAK_SEEDS=50000, mutations from five first seeds, 5,000 lives of a service, SOAK_FUZZ_SECONDS=600 of fuzzing, ten exchanges, failing gateways, a backup of 2 GiB, an hour without false verdicts, half an hour of chaos, canaries and upgrades on Kubernetes, a whole release, soak-kind.
	$(CARGO) run $(SIMULATOR_AS_SHIPPED) -- run --seeds $(SOAK_SEEDS)
	$(CARGO) run $(SIMULATOR_AS_SHIPPED) -- run --world streams --seeds $(SOAK_SEEDS)
	cd node && for first in $(SOAK_MUTATIONS_FROM); do \
		cargo run $(SIMULATOR) -- mutations --first "$$first" --bound 10000; done
	cd node && FUZZ_SECONDS=$(SOAK_FUZZ_SECONDS) cargo test --release --locked -p sequencer-wire --test suite fuzz_
	cd node && FUZZ_SECONDS=$(SOAK_FUZZ_SECONDS) cargo test --release --locked -p sequencer-protocol --test 'fuzz_*'
	cd node && FUZZ_SECONDS=$(SOAK_FUZZ_SECONDS) cargo test --release --locked -p sequencer-fix --test suite fuzz_
	"$(MAKE)" life SEEDS=$(SOAK_LIFE_SEEDS) LIFE_BACKUP_FIRST=$(COMMIT_SEED) LIFE_BACKUP_SEEDS=$(SOAK_BACKUP_SEEDS) LIFE_OPERATOR_FIRST=$(COMMIT_SEED) LIFE_OPERATOR_SEEDS=$(SOAK_OPERATOR_SEEDS) \
		LIFE_FIX_FIRST=$(COMMIT_SEED) LIFE_FIX_SEEDS=$(SOAK_FIX_SEEDS) \
		LIFE_READER_FIRST=$(COMMIT_SEED) LIFE_READER_SEEDS=$(SOAK_READER_SEEDS) LIFE_APPLICATION_SEEDS=$(SOAK_APPLICATION_SEEDS)
	$(BIN)/pytest -n auto --hypothesis-profile=soak tests/property
	FUZZ_EXAMPLES=50000 $(BIN)/pytest tests/property/test_parsers.py
	for seed in $(SOAK_EXCHANGES); do \
		PYTHONPATH=examples/exchange $(BIN)/python -m exchange.run --orders 200000 --rate 4000 --kills 8 --seed "$$seed" || exit 1; done
	GATEWAY_ROUNDS=20 $(BIN)/pytest -s tests/process/exchange/test_gateway.py
	$(BIN)/pytest -m soak tests --ignore=tests/released
	$(BIN)/python -m bench backup transfer --mib 2048
	$(BIN)/python -m bench connectors outage --outage 600
	$(BIN)/python -m bench verdicts healthy slowing stuck growing
	for seed in $(SOAK_CHAOS); do "$(MAKE)" chaos CHAOS="--seconds 300 --seed $$seed" || exit 1; done
	"$(MAKE)" released-builds
	$(BIN)/pytest -n 2 --dist loadfile -m soak tests/released
	for release in 0.1.0 0.2.0 0.3.0; do "$(MAKE)" chaos-released CHAOS="--released $$release --seconds 300" || exit 1; done
	$(BIN)/python -m e2e -m soak
	"$(MAKE)" soak-kind

soak-kind: setup  ## Run the demo, the end-to-end tests and a release with Docker and kind. Without them, root gets a temporary engine. RUN=bash runs another command there.
	@PYTHONPATH=tests exec $(BIN)/python -m e2e.own_docker $(RUN)

replay: setup  ## Replay one seed of the simulator, SEED=1, and print every event.
	$(CARGO) run --quiet $(SIMULATOR) -- replay --world $(WORLD) --seed $(SEED) --trace

run: setup  ## Run an exchange with its trading page on this host, until Ctrl-C.
	@$(BIN)/sequencer dev --example exchange

demo: setup  ## Create a Kubernetes cluster, run an exchange on it, kill its processes during trading, and audit the log.
	@PYTHONPATH=examples/exchange $(BIN)/python -m e2e.demo up

demo-down: setup  ## Delete the Kubernetes cluster of `make demo`.
	@PYTHONPATH=examples/exchange $(BIN)/python -m e2e.demo down

story: setup  ## Print the elections, failures and recoveries of one simulated cluster, SEED=1. `make replay` prints every event.
	$(CARGO) run --quiet $(SIMULATOR) -- replay --world $(WORLD) --seed $(SEED) --story

clean:  ## Delete everything that was built and installed in this directory.
	rm -rf .venv .cache .mypy_cache .pytest_cache .ruff_cache .hypothesis node/target

e2e: setup  ## Run the end-to-end tests on a new Kubernetes cluster; needs Docker with kind, or Linux and root. K=word selects tests.
	@$(BIN)/python -m e2e $(if $(K),-k "$(K)")

e2e-programs: setup  ## Build the programs of the Kubernetes cluster and the images ahead of `make e2e`.
	@$(BIN)/python -m e2e --build

e2e-down: setup  ## Delete the Kubernetes cluster of a run with E2E_KEEP=1, or of an interrupted run.
	@$(BIN)/python -m e2e.cluster down

images: setup  ## Build the images of the node, the operator and the exchange, with Docker or buildah.
	@$(BIN)/python -m e2e.images

release: $(UV) $(RUST_READY)  ## Write the wheels, the images and the chart to dist/, with checksums and bills of materials; needs Docker or buildah.
	@$(RELEASE) build

push: $(UV)  ## Push the images in dist/ to REGISTRY=HOST/PATH, and print the command that installs the operator.
	@$(RELEASE) push --registry "$(REGISTRY)"

audit: setup  ## Check the dependencies for licences and known flaws; needs the internet.
	UV=$(UV) scripts/audit.sh

$(UV): scripts/bootstrap_uv.py scripts/uv.txt
	@test -n "$(PYTHON)" || { echo "Python 3.11 or later is needed; install it, or name one with PYTHON=..." >&2; exit 1; }
	"$(PYTHON)" scripts/bootstrap_uv.py .cache/uv-bootstrap
	@touch $@

$(RUST_READY): scripts/ensure_rust.sh node/rust-toolchain.toml
	@mkdir -p $(@D)
	scripts/ensure_rust.sh
	@touch $@

$(INSTALLED): $(UV) $(RUST_READY) pyproject.toml uv.lock node/pyproject.toml operator/pyproject.toml \
		node/Cargo.toml node/Cargo.lock $(NATIVE_SOURCES)
	$(UV) sync --locked --python "$(PYTHON)"
	@touch $@
