# Build, test and release targets; `make` lists them. Logic belongs in Rust or scripts/.
export CARGO_TARGET_DIR ?= $(HOME)/.cache/trireme/target
BIN := $(CARGO_TARGET_DIR)/debug/trireme
DATA_DIR ?= /tmp/trireme
MASTERS ?= 3
NODES ?= 2
DEV_FLAGS ?=
SHARED ?= ../shared
TRANSCRIPTS ?= $(SHARED)/transcripts
# `-p trireme` keeps the features of all dependencies unified, which avoids recompiling them.
CARGO_TEST := cargo test --locked -p trireme
# Tests of a file run in parallel: they share a cluster, or wait for their turn to start one.
SUITE := $(CARGO_TEST) -p suite --test '*' --no-fail-fast -- --test-threads=16

.DEFAULT_GOAL := help
.PHONY: help setup build dev test test-full verify fix unit suite sim fuzz faults clients differ sequences tidy clippy fmt deny unused transcripts bench facts docs clean release package

help: ## List the targets
	@awk -F':.*## ' '/^[a-z-]+:.*## /{printf "  make %-12s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

setup: ## Install build and runtime dependencies (Debian packages, Rust)
	@scripts/setup.sh

build: setup ## Build the binary
	@echo "==> building trireme (a first build takes several minutes: docs/figures.md)"
	cargo build --locked
	@echo "==> built $(BIN)"

dev: build ## Run a local cluster with 3 masters and 2 nodes until Ctrl-C (MASTERS=n NODES=n DATA_DIR=dir)
	$(BIN) dev --masters $(MASTERS) --nodes $(NODES) --data-dir $(DATA_DIR) $(DEV_FLAGS)

test: setup ## Run all checks: format, lints, unit tests and integration tests on real clusters (needs root)
	@$(MAKE) --no-print-directory fmt build
	@scripts/test.sh $(SUITE) --skip slow::

test-full: test ## Run `make test`, then the slow scenarios, such as seven minutes without masters
	$(SUITE) --show-output slow::

verify: fmt clippy tidy deny unused unit ## Run all checks that need no cluster
fix: ## Fix formatting and simple lints
	cargo fmt --all
	cargo clippy --locked --workspace --all-targets --fix --allow-dirty --allow-staged

fmt: ## Check code formatting
	cargo fmt --all --check
clippy: ## Run clippy; warnings are errors
	cargo clippy --locked --workspace --all-targets -- -D warnings
tidy: ## Check source layout: crate layering, tables, file sizes, wording; prints their figures
	$(CARGO_TEST) -p tidy --test '*' -- --show-output
deny: ## Check licences and sources of dependencies (installs cargo-deny)
	@cargo deny --version >/dev/null 2>&1 || cargo install --locked cargo-deny
	cargo deny check licenses bans sources
unused: ## Find unused dependencies (installs cargo-shear)
	@cargo shear --version >/dev/null 2>&1 || cargo install --locked cargo-shear@1.11.2
	cargo shear
unit: ## Run unit tests
	cargo test --locked --workspace --exclude suite
fuzz: ## Fuzz all decoders, SECONDS=60 each (TARGET=name for one)
	FUZZ_SECONDS=$(or $(SECONDS),60) FUZZ_TARGET=$(TARGET) cargo test --locked -p api -p consensus -p runtime -p store -p trireme \
		--lib --bins -- --nocapture decoders_refuse
suite: build ## Run the integration tests (ONLY=name for a subset)
	$(SUITE) $(ONLY)

faults: build ## Check linearizability of the store under fault injection (SEEDS=n ONLY=name)
	SEEDS=$(or $(SEEDS),1) ONLY=$(ONLY) $(CARGO_TEST) -p suite --test linearizable -- --nocapture
clients: build ## Run third-party clients against a three-member store (ONLY=etcdctl, etcd_client, patroni, …)
	tests/clients/run.py $(ONLY)
differ: build ## Compare generated API requests with a real kube-apiserver (SEEDS=n FROM=seed ONLY=resource)
	$(SHARED)/oracles/build.sh etcd kube-apiserver >/dev/null
	tests/differ/run.py compare $(BIN) --shrink 20 --seeds $(or $(SEEDS),2000) --from $(or $(FROM),0) $(if $(ONLY),--only $(ONLY))
sequences: build ## Compare generated sequences of writes with a real kube-apiserver (SEEDS=n FROM=seed ONLY=scenario)
	$(SHARED)/oracles/build.sh etcd kube-apiserver >/dev/null
	tests/differ/sequences.py record --answers $(CARGO_TARGET_DIR)/sequences.xz --seeds $(or $(SEEDS),200) --from $(or $(FROM),0) --only $(ONLY)
	tests/differ/sequences.py replay $(BIN) --answers $(CARGO_TARGET_DIR)/sequences.xz
sim: ## Run deterministic simulations of store clusters (SEEDS=1000 FROM=0 LASTS=5000 virtual ms)
	SEEDS=$(or $(SEEDS),1000) FROM=$(FROM) LASTS=$(LASTS) $(CARGO_TEST) -p simulation --test seeds -- --nocapture

transcripts: build ## Replay recorded requests and responses of Kubernetes 1.37 (FILES=name)
	TRANSCRIPTS=$(TRANSCRIPTS) scripts/transcripts.sh $(BIN) $(FILES)
release: setup ## Build the optimised binary, with a profile of its own runs (PGO=no: without, in less than half the time)
	@scripts/release.sh
package: ## Build a Debian package and a tarball in dist/
	@scripts/package.sh
bench: release ## Run benchmarks, most beside the real rival (BENCH=name; docs/testing.md lists them)
	TRIREME=$(CARGO_TARGET_DIR)/release/trireme $(CARGO_TARGET_DIR)/release/bench $(BENCH)
facts: ## Generate the API registry from the data in SHARED
	cargo run --locked -p facts-gen -- $(SHARED)/data apiserver/api/src/facts
docs: ## Build the Rust documentation
	cargo doc --locked --workspace --no-deps
clean: ## Delete the data of `make dev`
	rm -rf $(DATA_DIR)
