# Build, test and release targets; `make` lists them. Logic belongs in Rust or scripts/.
SHELL := bash
export CARGO_TARGET_DIR ?= $(HOME)/.cache/trireme/target
export TOOLS := $(abspath $(CARGO_TARGET_DIR))/tools
export PATH := $(TOOLS)/bin:$(or $(CARGO_HOME),$(HOME)/.cargo)/bin:$(PATH):/usr/sbin:/sbin
ifeq ($(origin CXX),default)
# Expanded for each recipe, so that it finds what the setup has just installed.
export CXX = $(shell command -v ccache >/dev/null && echo -n 'ccache '; command -v clang++ >/dev/null && echo clang++ || echo c++)
endif
BIN := $(CARGO_TARGET_DIR)/debug/trireme
DATA_DIR ?= /tmp/trireme
MASTERS ?= 3
NODES ?= 2
# `-p trireme` keeps the features of all dependencies unified, which avoids recompiling them.
CARGO_TEST := cargo test --locked -p trireme
RUNNER := python3 scripts/runner

.DEFAULT_GOAL := help
.PHONY: help setup build dev drill test test-full verify fix unit suite sim fuzz faults clients conformance differ sequences tidy clippy fmt deny unused transcripts bench facts docs clean release package

help: ## List the targets
	@awk -F':.*## ' '/^[a-z-]+:.*## /{printf "  make %-12s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

setup: setup-test ## Install what the build, a local cluster and the tests need
setup-%:
	@scripts/setup.sh $*

build: setup-build ## Build the binary
	@echo "==> building trireme (a first build takes several minutes)"
	cargo build --locked
	@ln -sf ../../debug/trireme $(TOOLS)/bin/
	@echo "==> built $(BIN)"

dev: setup-dev build ## Run a local cluster with 3 masters and 2 nodes until Ctrl-C (MASTERS=n NODES=n DATA_DIR=dir)
	@$(TOOLS)/bin/trireme dev --masters $(MASTERS) --nodes $(NODES) --data-dir $(DATA_DIR) $(DEV_FLAGS)
drill: setup-dev build ## Make hosts of a new local cluster fail, and write the report drill.html (DRILL_FLAGS=…)
	@DEV_FLAGS='--masters $(MASTERS) --nodes $(NODES) $(DEV_FLAGS)' scripts/drill.sh $(BIN) --interval 200ms --report drill.html $(DRILL_FLAGS)

test: setup ## Run lints, unit tests and the suite on real clusters; without root, those that can run (STAGES=names)
	@$(RUNNER) $(STAGES)
test-full: setup ## Also run machines, more seeds, recordings, third-party clients, a VM and conformance (STAGES=names)
	@$(RUNNER) --full $(STAGES)

verify: setup deny unused ## Run all checks that need no cluster, and those of dependencies
	@$(RUNNER) lints tidy unit scripts
fix: setup ## Fix formatting and simple lints
	cargo fmt --all && biome check --write
	cargo clippy --locked --workspace --all-targets --fix --allow-dirty --allow-staged
fmt: ## Check code formatting
	cargo fmt --all --check
clippy: ## Run clippy; warnings are errors
	cargo clippy --locked --workspace --all-targets -- -D warnings
tidy: ## Check source layout: crate layering, tables, file sizes, wording; prints their figures
	$(CARGO_TEST) -p tidy --test '*' -- --show-output
deny: ## Check licences, sources and advisories of dependencies (installs cargo-deny)
	@cargo deny --version >/dev/null 2>&1 || cargo install --locked cargo-deny
	cargo deny --workspace check licenses bans sources
	@if cargo deny fetch db; then cargo deny --workspace check advisories; else echo "SKIPPED advisories: needs their database"; [ "$$CI" != true ]; fi
unused: ## Find unused dependencies (installs cargo-shear)
	@cargo shear --version >/dev/null 2>&1 || cargo install --locked cargo-shear@1.11.2
	cargo shear
unit: setup ## Run unit tests (ONLY=name for a subset)
	@$(RUNNER) unit --only '$(ONLY)'
fuzz: ## Fuzz all decoders, SECONDS=60 each (TARGET=name for one)
	FUZZ_SECONDS=$(or $(SECONDS),60) FUZZ_TARGET=$(TARGET) cargo test --locked -p api -p consensus -p runtime -p store -p trireme \
		--lib --bins -- --nocapture decoders_refuse
suite: setup ## Run the integration tests (ONLY=name for a subset, slow ones included)
	@$(RUNNER) suite --only '$(ONLY)'

faults: setup ## Check linearizability of the store under fault injection (SEEDS=n ONLY=name)
	@SEEDS=$(or $(SEEDS),1) RUST_TEST_NOCAPTURE=1 $(RUNNER) suite --only '$(addsuffix $(subst -,_,$(ONLY)),linearizable:: linearizable::slow::)'
clients: build ## Run third-party clients against a three-member store (ONLY=etcdctl, etcd_client, patroni, …)
	tests/clients/run.py $(ONLY)
conformance: setup-dev build ## Run Kubernetes' own tests (SUITE=conformance, failover or node; ONLY=name)
	tests/clients/run.py conformance --suite '$(SUITE)' --filter '$(ONLY)'
differ: build ## Compare generated API requests with a real kube-apiserver (SEEDS=n FROM=seed ONLY=resource)
	tests/oracles/build.sh etcd kube-apiserver >/dev/null
	tests/differ/run.py compare $(BIN) --shrink 20 --seeds $(or $(SEEDS),2000) --from $(or $(FROM),0) $(if $(ONLY),--only $(ONLY))
sequences: build ## Compare generated sequences of writes with a real kube-apiserver (SEEDS=n FROM=seed ONLY=scenario)
	tests/oracles/build.sh etcd kube-apiserver >/dev/null
	tests/differ/sequences.py record --answers $(CARGO_TARGET_DIR)/sequences.xz --seeds $(or $(SEEDS),200) --from $(or $(FROM),0) --only $(ONLY)
	tests/differ/sequences.py replay $(BIN) --answers $(CARGO_TARGET_DIR)/sequences.xz
sim: ## Run deterministic simulations of store clusters (SEEDS=1000 FROM=0 LASTS=5000 virtual ms)
	SEEDS=$(or $(SEEDS),1000) FROM=$(FROM) LASTS=$(LASTS) $(CARGO_TEST) -p simulation --test seeds -- --nocapture

transcripts: build ## Replay recorded requests and responses of Kubernetes 1.37 (FILES=name)
	scripts/transcripts.sh $(BIN) $(FILES)
release: setup-package ## Build the optimised binary (PGO=yes: twice, with a profile of its own runs)
	@scripts/release.sh
package: ## Build a Debian package and a tarball in dist/
	@scripts/package.sh
bench: release ## Run benchmarks, most beside the real rival (BENCH=name; docs/internals/testing.md lists them)
	TRIREME=$(CARGO_TARGET_DIR)/release/trireme $(CARGO_TARGET_DIR)/release/bench $(BENCH)
facts: ## Generate the API registry from apiserver/facts-gen/data
	cargo run --locked -p facts-gen -- $(or $(SHARED),apiserver/facts-gen)/data apiserver/api/src/facts
docs: ## Generate the flag reference, and build the Rust documentation
	UPDATE_DOCS=1 $(CARGO_TEST) --bins flag_reference
	cargo doc --locked --workspace --no-deps
clean: ## Delete the data of `make dev`
	@scripts/clean.sh '$(DATA_DIR)'
