# Continuous integration runs the same recipes. `make help` lists the targets.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
MAKEFLAGS += --no-builtin-rules

# The host's Python installs uv and runs small scripts; everything else runs in .venv.
PYTHON ?= $(shell for p in python3.15 python3; do \
	"$$p" -c 'import sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null && { echo "$$p"; break; }; done)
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
# Some tests exist only with the known bugs, which are off unless a test activates one.
RUST_TESTS := $(RUST_PACKAGES) --features sequencer-sim/mutations --locked
# The build of the Rust tests includes the simulator, so it is not compiled a second time.
SIMULATOR := $(or $(CARGO_TARGET_DIR),$(CURDIR)/node/target)/debug/sequencer-sim
# Crates that the Python module links: all except the simulator.
NATIVE_CRATES := $(filter-out sim,$(patsubst node/crates/sequencer-%,%,$(wildcard node/crates/sequencer-*)))
NATIVE_SOURCES := $(foreach crate,$(NATIVE_CRATES),$(wildcard $(addprefix node/crates/sequencer-$(crate)/,\
	Cargo.toml src/*.rs src/*/*.rs src/*/*/*.rs)))

# Code that tests run step by step; see scripts/environment.ruff.toml.
STEPPED := $(addprefix node/python/sequencer/,admin archiving hosting service gateway/_snapshots.py)
PAYMENTS := node/python/sequencer/local/payments

# The commit determines the first seed: each commit tests new seeds, and a repeated run tests the same ones.
COMMIT_SEED = $(or $(shell git rev-parse --short=7 HEAD 2>/dev/null | "$(PYTHON)" -c 'print(int(input(), 16) * 100_000)' 2>/dev/null),1)
FIRST ?= $(COMMIT_SEED)
SEED ?= 1
# What the simulator runs: `messages` between members, or `streams` with connection handling.
WORLD ?= messages
SEEDS ?= 300
STREAM_SEEDS ?= 50
# Options of `make life`, such as LIFE=--story or LIFE=--mutations.
LIFE ?=
# A kind of history plays new seeds for this many seconds on each core. SEEDS=N plays a number of them instead.
LIFE_SECONDS ?= $$(($(LIFE_TIMES) * $(if $(filter life,$1),13,$(if $(filter life-application life-backups,$1),8,4))))
LIFE_TIMES := 1
PLAY = PYTHONPATH=.:tests $(BIN)/python -m $(subst -,.,$1) --first $(FIRST) \
	$(if $(filter file,$(origin SEEDS)),--seconds $(LIFE_SECONDS),--seeds $(SEEDS)) $(LIFE)
OTHER_LIVES := life-application life-backups life-operator life-fix life-readers life-repairs
# The seeds of `make test-more` lie in the second half of those of the commit.
MORE_FIRST = $$(($(FIRST) + 50000))

# The suites of each tier. SUITES selects others, and patterns for `make soak`.
TEST := test-python test-data test-essential journey test-rust check sim life
TEST_MORE := e2e-more test-process test-upgrade test-contract chaos life-more sim-more second-opinion check-platforms docs
SUITES ?=
# The part of `e2e-more`, `test-process` and the faults of `life-more` that runs, such as 2/3.
TURN ?= 1/1
PYTEST := $(BIN)/pytest

# Options of the chaos suite, such as CHAOS='--seed 7'.
CHAOS ?=

# Name and options of a benchmark, such as BENCH='compare --rounds 1'.
BENCH ?= compare

# Folder of `make release` and `make push`. REGISTRY has no default, so that nothing is pushed by accident.
DIST ?= dist
# The tools of a release have an environment of their own, so a release needs no `make setup`.
RELEASE = UV_PROJECT_ENVIRONMENT=.cache/release-tools $(UV) run --quiet --locked --only-group release --python "$(PYTHON)" \
	python -m scripts.release --folder "$(DIST)"

# Name of the cluster of kind for `make cluster`; by default it creates one.
KIND ?=

# Word in the names of the end-to-end tests to run; all tests by default.
K ?=

# Command that `make soak-kind` runs in place of its tests, such as RUN='make e2e K=word'.
RUN ?=

.PHONY: help setup build docs fix gen unit test test-more rust-tests released-build $(TEST) $(TEST_MORE) $(OTHER_LIVES) \
	sim-mutations bench-core soak soak-list soak-kind replay run demo cluster story demo-down bench e2e e2e-programs e2e-down images release push audit clean

help:  ## List the targets.
	@echo "usage: make TARGET [NAME=value]"
	@echo
	@sed -nE 's/^([a-z0-9-]+):.*  ## (.*)$$/\1\t\2/p' Makefile | while IFS=$$'\t' read -r target text; do \
		printf '  %-16s %s\n' "$$target" "$$text"; done
	@echo
	@echo "Start with 'make test'. It installs missing tools in this directory and in $(CARGO_HOME); as root, also Debian packages."

setup: $(INSTALLED)  ## Install the tools and both packages into .venv, and Rust if it is missing.

build: setup  ## Build the Rust workspace. `make setup` builds the packages in .venv.
	$(CARGO) build $(RUST_PACKAGES) --locked

# Pages that people write. A generator decides the form of the others.
PAGES = $(shell git grep --untracked -L '^<!-- Generated' -- '*.md')

check: setup  ## Check format, lint, types and import order of Python and Rust, and the workflows; changes no file.
	$(BIN)/ruff format --check .
	@$(BIN)/rumdl check $(PAGES)
	$(BIN)/ruff check .
	$(BIN)/ruff check --config scripts/environment.ruff.toml $(STEPPED)
	$(BIN)/mypy
	MYPYPATH=$(PAYMENTS) $(BIN)/mypy $(filter-out $(PAYMENTS)/test_%,$(wildcard $(PAYMENTS)/*.py))
	$(BIN)/mypy tests/typing/*.py
	$(BIN)/lint-imports --no-cache --no-logo
	$(BIN)/python -m scripts.check_workflows
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --features sequencer-sim/mutations --all-targets --locked -- -D warnings

check-platforms: setup  ## Check the types of the code that ships for macOS, and for Linux on arm64.
	$(BIN)/python scripts/check_platforms.py

docs: setup  ## Build the documentation as a site; fails at a broken link.
	$(UV) run --quiet --locked --inexact --group docs --python "$(PYTHON)" python -m scripts.site

fix: setup  ## Format the code, and fix what the linter can fix.
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .
	@$(BIN)/rumdl fmt $(PAGES)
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
	$(CARGO) test --quiet $(RUST_TESTS) --lib
	$(BIN)/pytest -q -n auto --dist worksteal tests/unit

test: setup  ## Run the first tier of tests, up to one journey on Kubernetes. SUITES="check sim" selects suites.
	@"$(PYTHON)" scripts/suites.py "$(MAKE)" $(or $(SUITES),$(TEST))

test-more: setup  ## Run the second tier: all other tests that a change must pass. TURN=2/3 runs a part of the longest suites.
	@"$(PYTHON)" scripts/suites.py "$(MAKE)" $(or $(SUITES),$(TEST_MORE))

rust-tests: setup  ## Compile the Rust tests and the simulator.
	$(CARGO) test $(RUST_TESTS) --no-run

test-rust: setup  ## Run all Rust tests, including short fuzz runs of the decoders.
	$(CARGO) test $(RUST_TESTS) --no-fail-fast

test-python: setup  ## Run the unit and property tests in Python.
	$(PYTEST) -n auto --dist worksteal tests/unit tests/property

test-contract: setup  ## Check that pages, generated files, stubs and types agree with the code.
	$(PYTEST) tests/contract tests/typing

test-essential: setup  ## Run the most telling tests of real processes, which have the marker `essential`.
	$(PYTEST) -n 4 --dist loadfile -m 'essential and not soak' $$(grep -rl --include='test_*.py' mark.essential tests/process)

test-process: setup  ## Run the other tests of real processes: nodes, services and gateways run under load, crash and restart.
	$(PYTEST) -n 5 --dist loadfile -m 'not essential and not soak' --turn $(TURN) tests/process

test-data: setup  ## Replay, continue and restore the data of all releases.
	$(PYTEST) -n 4 --dist worksteal tests/released/data

released-build: setup  ## Build the latest release from the history of the repository.
	@PYTHONPATH=.:tests $(BIN)/python -m released.build

test-upgrade: released-build  ## Upgrade the latest release under load, and run its programs on this build.
	$(PYTEST) -n 4 --dist worksteal tests/released/upgrade

chaos: setup  ## Run an exchange while networks, processes and disks fail, and audit every message. The commit determines the faults.
	PYTHONPATH=.:tests:examples/exchange $(BIN)/python -m chaos --seconds 90 $(CHAOS)

sim: rust-tests  ## Simulate SEEDS=300 clusters with faults, and check all invariants. Each commit tests new seeds; FIRST=1 sets the first.
	$(SIMULATOR) run --first $(FIRST) --seeds $(SEEDS)
	$(SIMULATOR) run --world streams --first $(FIRST) --seeds $(STREAM_SEEDS)

sim-more: sim-mutations  ## The same with further seeds, and the known bugs.
	$(MAKE) sim FIRST=$(MORE_FIRST) SEEDS=700 STREAM_SEEDS=100

second-opinion: rust-tests  ## Check traces of the simulator with an independent checker, which shares no code with the core.
	SEQUENCER_SIM=$(SIMULATOR) $(PYTEST) tests/simulation

sim-mutations: rust-tests  ## Mutation testing: inject each known bug in turn; the simulator must find every one.
	$(SIMULATOR) mutations --hints

life: setup  ## Play all kinds of histories against their oracles. Each commit plays new seeds; FIRST=1 sets the first. With LIFE=..., only those of a service.
ifeq ($(origin LIFE),file)
	status=0; $(foreach one,life $(OTHER_LIVES),$(call PLAY,$(one)) || status=1;) exit $$status
else
	$(call PLAY,life)
endif

life-more: setup  ## Play further histories of all kinds, and plant all known faults; the histories must find each one.
	$(MAKE) --keep-going life $(OTHER_LIVES) FIRST=$(MORE_FIRST) LIFE='--mutations --turn $(TURN)' LIFE_TIMES=2

life-application:  ## Play only the histories of three services, a reader and a client. LIFE_SECONDS=600 or SEEDS=2000 plays more.
life-backups:  ## The same for backups and restores.
life-operator:  ## The same for clusters on a model of Kubernetes.
life-fix:  ## The same for FIX sessions with a reference counterparty.
life-readers:  ## The same for readers and sinks.
life-repairs:  ## The same for repairs of a wrong state.
$(OTHER_LIVES): setup
	$(call PLAY,$@)

bench-core: setup  ## Measure appends by core and storage in one thread, and the recovery scan.
	$(CARGO) bench --locked -p sequencer-runtime --bench core

bench: setup  ## Measure this project beside others, and write docs/reference/benchmarks.md. That takes half an hour. BENCH='compare --only synced' repeats one table; BENCH=--help lists all.
	$(UV) sync --locked --inexact --group bench --python "$(PYTHON)" --quiet
	$(BIN)/python -m bench $(BENCH)

soak: setup  ## Run the long suites that have not passed on this code; all take six hours. SUITES='sim e2e-*' selects some.
	@FIRST=$(FIRST) "$(PYTHON)" scripts/soak.py run "$(MAKE)" $(patsubst %,'%',$(SUITES))

soak-list:  ## List the suites of `make soak`, each with the commit on which it last passed.
	@"$(PYTHON)" scripts/soak.py list $(patsubst %,'%',$(SUITES))

soak-kind: setup  ## Run the demo, the end-to-end tests and a release with Docker and kind. Without them, root gets a temporary engine. RUN=bash runs another command there.
	@PYTHONPATH=tests exec $(BIN)/python -m e2e.own_docker $(RUN)

replay: rust-tests  ## Replay one seed of the simulator, SEED=1, and print every event.
	@$(SIMULATOR) replay --world $(WORLD) --seed $(SEED) --trace

run: setup  ## Run an exchange with its trading page on this host, until Ctrl-C.
	@$(BIN)/sequencer dev --example exchange

demo:  ## Create a Kubernetes cluster, run an exchange on it, kill its processes during trading, and audit the log.
	@echo "Installing the tools. The first run compiles the core for a few minutes."
	@$(MAKE) --no-print-directory --silent setup
	@PYTHONPATH=examples/exchange $(BIN)/python -m e2e.demo up

cluster: setup  ## Create the Kubernetes cluster of the demo with only the operator. KIND=name uses your own cluster of kind.
	@PYTHONPATH=examples/exchange $(BIN)/python -m e2e.demo cluster --kind '$(KIND)'

demo-down: setup  ## Delete the Kubernetes cluster of `make demo` or `make cluster`.
	@PYTHONPATH=examples/exchange $(BIN)/python -m e2e.demo down

story: rust-tests  ## Print the elections, failures and recoveries of one simulated cluster, SEED=1. `make replay` prints every event.
	@$(SIMULATOR) replay --world $(WORLD) --seed $(SEED) --story

clean:  ## Delete everything that was built and installed in this directory.
	rm -rf .venv .cache .mypy_cache .pytest_cache .ruff_cache .hypothesis node/target

e2e: setup  ## Run the end-to-end tests on a new Kubernetes cluster; needs Docker with kind, or Linux and root. K=word selects tests.
	@$(BIN)/python -m e2e $(if $(K),-k "$(K)")

journey: setup  ## Run only the journey: install the latest release, apply, upgrade, promote a canary, and restore.
	@$(BIN)/python -m e2e e2e/test_journey.py

e2e-more: setup  ## Run the other end-to-end tests.
	@$(BIN)/python -m e2e --ignore=e2e/test_journey.py --turn=$(TURN)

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
	@test -n "$(PYTHON)" || { echo "Python 3.15 or later is needed; install it, or name one with PYTHON=..." >&2; exit 1; }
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
