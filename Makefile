# Heronry. `make run` starts the broker on a machine that has never seen it; `.ci/run` checks everything.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.PHONY: help setup rocksdb build build-quick build-quick-load build-incremental pgo package dist release release-tag run cluster cluster-demo bikes pipeline disaster docs book clean
.PHONY: bench million failover outages soak scale-out console-at-scale simulate control-plane fuzz instructions deny check lint lint-packages clippy rustdoc
.PHONY: test phases test-rust test-packages test-clients test-build test-built test-doc test-licences test-quick
.PHONY: test-operations test-operations-tools test-operations-built
.PHONY: verify test-long test-measuring test-semver test-api test-fleet test-zigbee2mqtt test-upgrade test-kubernetes test-install test-shipped test-examples test-first-run
.NOTPARALLEL:
MAKEFLAGS += --no-print-directory

# Where rustup puts cargo, also in the run that installs it.
export PATH := $(PATH):$(HOME)/.cargo/bin

CARGO = tools/cargo.sh
# RUSTFLAGS, even if empty, replaces the flag in .cargo/config.toml that only tests need.
BUILD = export RUSTFLAGS="$${RUSTFLAGS:-}"; $(CARGO) build -p heronry-node -p heronry-loadtest
# An incremental build takes longer from an empty cache. These targets share one build, so that none compiles it again.
WHOLE = test-build test-doc test-upgrade test-fleet control-plane docs instructions clippy rustdoc
$(WHOLE): export CARGO_INCREMENTAL ?= 0
# Many tests wait for a process or a timer, so one more runs than there are processors.
TESTS_AT_ONCE = $$(($$(nproc) + 1))

help:
	@echo 'make run      install what is missing, build, start the broker with --try (ARGS="--set tls.required=false" adds flags)'
	@echo 'make cluster  start three cores and two edges on this machine, for people to try'
	@echo 'make cluster-demo  kill cores of such a cluster under load, and see that no device notices; a minute'
	@echo 'make pipeline 2 000 devices write into PostgreSQL while a core, an edge, the sink and the database are killed; then count'
	@echo 'make disaster the same devices lose their whole cluster with its disks, and go on at its standby; then count'
	@echo 'make bikes    500 simulated e-bikes, their riders and a live map (ARGS="--bikes 50 --once" adds flags)'
	@echo 'make build    leave target/release/heronry and target/release/heronry-loadtest'
	@echo 'make build-quick  the programs of make run in target/quick, without starting them'
	@echo 'make build-incremental  optimized programs in target/incremental, soon again after a change: BIN=target/incremental measures them'
	@echo 'make pgo      record the execution profile by which make build optimizes (make build PGO=no does without)'
	@echo 'make bench    costs of a node and a cluster, beside mosquitto and RabbitMQ; 15 minutes (ARGS="--only cluster" for one table)'
	@echo 'make million  a million devices report into a stream while a core is killed; with an HTML report (SESSIONS=50000 for fewer)'
	@echo 'make failover a killed core, a start and the memory of a core, with few idle sessions and with millions (ARGS="--only kill" for one row)'
	@echo 'make outages  up to 100 000 devices while nodes are starved, paused and killed, beside the last release (OLD=PATH names its program, or none)'
	@echo 'make soak     three nodes and 10 000 devices for two hours, with a fault every few minutes (ARGS="--minutes 20" for less)'
	@echo 'make scale-out  a cluster grows from 3 to 12 cores: how evenly they share the load, and what they would carry'
	@echo 'make console-at-scale  the time of each page at 100 000 sessions (SESSIONS=), and what ten open consoles cost'
	@echo 'make package  a Debian package of what make build leaves, in target/package'
	@echo 'make dist     a release in target/dist: archive, Debian package, image, chart, bill of materials, notices and checksums'
	@echo 'make release  test these files and publish them: TAG=v1.0.0, and REGISTRY=HOST/OWNER for the image and the chart'
	@echo 'make simulate whole nodes in virtual time, SEEDS=1000 of them'
	@echo 'make control-plane  map, placement and controller of 300 nodes with 1 024 shards, and what they cost'
	@echo 'make fuzz     search for input that breaks something: TIME=60 seconds for each target, or TARGET=sasl'
	@echo 'make test     the tests'
	@echo 'make check    formatting, lints, rustdoc, links, workflows and licences'
	@echo 'make test-operations  the chart, the alerts, the image and the Debian package; needs root'
	@echo 'make verify   all that .ci/run has no time for, with the release build; goes on where it was stopped (PARTS="book test-api" for some)'
	@echo 'make test-long  200 simulations, small runs of the measuring scripts and the pipeline, and the SDK beside its last release'
	@echo 'make test-quick  the Rust tests that need no other process'
	@echo 'make test-api  schemathesis compares the admin API with its description (ARGS="--max-examples 500" adds flags)'
	@echo 'make test-fleet  the guide to running a fleet, with 5 000 pumps on three cores of which one is killed'
	@echo 'make test-zigbee2mqtt  twins read all models of Zigbee2MQTT, and Jinja2 judges the values'
	@echo 'make test-upgrade  a cluster of the last release is upgraded under load (OLD=PATH names its program, else it is built)'
	@echo 'make test-kubernetes  the chart at a real API server, scheduler and controller manager'
	@echo 'make test-install  cargo install into a folder outside of the checkout, and try the result'
	@echo 'make test-shipped  make dist, and try each of its files; the package in a fresh Debian 12'
	@echo 'make test-examples  the files in examples/, with HAProxy, certbot and PostgreSQL (ARGS=haproxy for one)'
	@echo 'make test-first-run  make run in a fresh Debian 12, and how long it takes'
	@echo 'make docs     write the pages that the program generates'
	@echo 'make book     the manual as a web site with search, in target/book'
	@echo 'make clean    remove what Cargo has built'
	@echo 'make deny     check only the licences and sources of dependencies'

setup:
	@tools/setup.sh $(setup_for)

rocksdb:
	@tools/rocksdb.sh >/dev/null

build: setup
	@pgo=$$(tools/pgo/flags.sh); RUSTFLAGS="$${RUSTFLAGS:-} $$pgo"; \
	  export PGO_RUSTC_WRAPPER=$${RUSTC_WRAPPER:-} RUSTC_WRAPPER="$(CURDIR)/tools/pgo/rustc.sh"; $(BUILD) --release
	@tools/link-binaries.sh release heronry heronry-loadtest

# The profiles of Cargo.toml with these names.
build-quick build-incremental: build-%: setup
	@$(BUILD) --profile $*
	@tools/link-binaries.sh $* heronry heronry-loadtest

# The programs of `make run`, with the path of a message optimized.
build-quick-load: setup
	@$(BUILD) --profile quick --config .cargo/load.toml
	@tools/link-binaries.sh quick heronry heronry-loadtest

pgo: setup
	@tools/pgo/record.sh

# These ship what `make build` leaves, or the two programs in BIN=DIRECTORY.
SHIPPED = $(or $(BIN),target/release)
package dist: $(if $(BIN),,build)

package:
	@tools/package.sh $(SHIPPED) target/package

dist:
	@tools/dist.sh $(SHIPPED)

release: release-tag test-shipped
	@tools/publish.sh "$${TAG:-}"

# A wrong tag fails before the build.
release-tag:
	@tools/publish.sh --check "$${TAG:-}"

run: build-quick
	@exec target/quick/heronry run --try $(ARGS)

# These try the programs in target/quick, or those in BIN=DIRECTORY.
TRIED = $(or $(BIN),target/quick)
cluster: $(if $(BIN),,build-quick)
cluster-demo pipeline disaster bikes test-examples test-api test-fleet test-zigbee2mqtt: $(if $(BIN),,build-quick-load)

cluster:
	@exec tools/cluster.sh $(TRIED)/heronry

cluster-demo:
	@exec tools/cluster-demo.sh $(TRIED)

pipeline:
	@exec loadtest/compare/pipeline.py --bin $(TRIED) $(ARGS)

disaster:
	@exec loadtest/compare/disaster.py --bin $(TRIED) $(ARGS)

bikes:
	@exec tools/bikes.sh $(TRIED) $(ARGS)

# These measure what `make build` leaves, or the two programs in BIN=DIRECTORY.
MEASURED = --bin $(SHIPPED) $(ARGS)
bench million failover outages soak scale-out console-at-scale: $(if $(BIN),,build)

bench:
	@command -v mosquitto >/dev/null || tools/install-servers.sh mosquitto
	@rabbitmq=$$(tools/rabbitmq.sh) || true; exec loadtest/compare/bench.py $${rabbitmq:+--rabbitmq "$$rabbitmq"} $(MEASURED)

million:
	@exec loadtest/compare/million.py $(if $(SESSIONS),--sessions $(SESSIONS)) $(MEASURED)

failover:
	@exec loadtest/compare/failover.py $(MEASURED)

outages:
	@old=$(if $(OLD),$(filter-out none,$(OLD)),$$(tools/released.sh release)); \
	  exec loadtest/compare/outages.py $${old:+--released "$$(dirname "$$old")"} $(MEASURED)

soak:
	@exec loadtest/compare/soak.py $(MEASURED)

scale-out:
	@exec loadtest/compare/scale_out.py $(MEASURED)

console-at-scale:
	@exec loadtest/compare/console.py $(if $(SESSIONS),--sessions $(SESSIONS)) $(MEASURED)

# Whole nodes in virtual time: SEEDS=5000 FIRST=1 TROUBLES=Killed,Mute (all: everything) PROFILE=incremental.
simulate: setup
	@export HERON_SEEDS=$(or $(SEEDS),1000) HERON_FIRST=$(or $(FIRST),1) $(if $(TROUBLES),HERON_TROUBLES=$(TROUBLES)); \
	  $(CARGO) test --quiet --profile $(or $(PROFILE),test) -p heronry-node-server --lib simulation::seeds -- --nocapture --test-threads $$(nproc)

control-plane: setup
	@$(CARGO) test --quiet --workspace --lib controller::tests::large -- --ignored --nocapture

# Stable Rust; what is found is tried again by `make test`.
fuzz: setup
	@ROCKSDB_LIB_DIR=$$(tools/rocksdb.sh) ROCKSDB_STATIC=1 tools/fuzz.sh "$(or $(TIME),60)" "$(TARGET)"

# Named together, as in .ci/run, they run side by side.
SUITES = test check test-operations
$(SUITES): phases
	@:

phases:
	@tools/test.sh $(filter $(SUITES),$(MAKECMDGOALS))

# What .ci/run has no time for, the short parts first.
PARTS = book test-shipped test-examples cluster-demo pipeline disaster test-api test-fleet test-zigbee2mqtt test-kubernetes test-upgrade control-plane test-long outages test-install test-first-run
verify: setup_for := tests
verify: setup
	@tools/verify.sh $(PARTS)

test-long: setup_for := tests
test-long: setup
	@$(MAKE) test-clients test-build test-measuring test-semver
	@export HERON_SEEDS=200; $(CARGO) nextest run --binaries-metadata target/tests.json -E 'test(/simulation::seeds/)'

lint:
	@cargo fmt --all --check
	@tools/lint.sh
	@tools/test_book.py --quiet
	@tools/book.py check

clippy:
	@$(CARGO) clippy --workspace --all-targets --quiet -- -Dwarnings

# Private items are documented, so links to them lead somewhere.
# With the examples and the variables that `cargo clippy` sets, Cargo reuses what clippy has checked.
rustdoc:
	@export RUSTC_WORKSPACE_WRAPPER="$$(rustc --print sysroot)/bin/clippy-driver" CLIPPY_ARGS=-Dwarnings__CLIPPY_HACKERY__; \
	  export RUSTDOCFLAGS='-D warnings -A rustdoc::private_intra_doc_links'; $(CARGO) doc --workspace --lib --examples --no-deps --document-private-items --quiet

# The profile `quick` of .config/nextest.toml selects them.
test-quick: setup
	@tools/nextest.sh
	@$(CARGO) nextest run --workspace --profile quick --test-threads $(TESTS_AT_ONCE)

# The same selection of packages as in test-rust, so that nothing is compiled again.
test-upgrade: setup_for := tests
test-upgrade: setup
	@tools/nextest.sh
	@HERON_OLD=$(if $(OLD),$$(realpath -e '$(OLD)'),$$(tools/released.sh)); export HERON_OLD $(if $(BIN),HERON_NEW=$(abspath $(BIN))/heronry); \
	  $(CARGO) nextest run --workspace --no-capture -E 'package(heronry-node) & test(/^faults::rolling::/)'

test-api:
	@tools/test-api.sh $(TRIED)/heronry $(ARGS)

test-fleet: setup_for := tests
test-fleet: setup
	@tools/nextest.sh
	@export HERON_FLEET_BIN=$(abspath $(TRIED)); \
	  $(CARGO) nextest run --workspace -E 'package(heronry-node) & test(/^fleet_guide::/)'

test-zigbee2mqtt:
	@tools/test-zigbee2mqtt.sh $(TRIED)/heronry all

test-kubernetes: setup_for := lints
test-kubernetes: setup
	@tools/test-chart.sh cluster

test-rust: test-clients test-build test-built test-doc

lint-packages:
	@tools/setup.sh lints

test-packages:
	@tools/setup.sh tests

test-clients:
	@tools/venv.sh >/dev/null
	@tools/venv.sh node/tests/interop/gateways/acme-requirements.txt >/dev/null
	@tools/venv.sh node/tests/interop/gateways/sparkplug-requirements.txt >/dev/null
	@tools/venv.sh node/tests/interop/gateways/formats-requirements.txt >/dev/null
	@tools/venv.sh node/tests/interop/gateways/shadows-requirements.txt >/dev/null
	@tools/venv.sh node/tests/interop/gateways/commands-requirements.txt >/dev/null
	@tools/venv.sh node/tests/interop/web/s3-requirements.txt >/dev/null
	@tools/venv.sh sinks/src/kafka/requirements.txt >/dev/null
	@tools/postgres.sh >/dev/null
	@tools/npm.sh >/dev/null
	@tools/npm.sh node/tests/interop/zigbee2mqtt/package.json --ignore-scripts --omit=optional >/dev/null
	@tools/venv.sh node/tests/interop/zigbee2mqtt/requirements.txt >/dev/null
	@tools/prometheus.sh

test-build:
	@tools/nextest.sh
	@mkdir -p target
	@$(CARGO) nextest list --workspace --list-type binaries-only --message-format json >target/tests.json

# From the list, so that it does not wait for clippy's lock on the build directory.
test-built:
	@$(CARGO) nextest run --binaries-metadata target/tests.json --profile whole --test-threads $$((2 * $(TESTS_AT_ONCE) + 1))

test-doc:
	@$(CARGO) test --workspace --doc --quiet

test-operations-tools:
	@tools/chart/setup.sh >/dev/null
	@tools/debian-base.sh bookworm >/dev/null

# Small runs of bench, million, failover, outages, scale-out and pipeline. They mostly wait, so two run at a time.
test-measuring:
	@command -v mosquitto >/dev/null || tools/install-servers.sh mosquitto
	@tools/link-binaries.sh debug heronry heronry-loadtest
	@export BIN=$(or $(BIN),target/debug) PYTHONPATH=loadtest/compare; \
	  tools/beside.sh 'python3 -m unittest --quiet test_measuring.Runs' 'python3 -m unittest --quiet test_measuring.Scenarios test_measuring.Verdicts'

# What runs the broker elsewhere: the chart and its pods, alerts, the Debian package, the image.
test-operations-built:
	@tools/link-binaries.sh debug heronry heronry-loadtest
	@tools/pgo/test.sh
	@tools/test-verify.sh
	@tools/test-alerts.sh
	@export HERONRY_BIN=$$PWD/target/debug/heronry; tools/test-chart.sh && tools/test-chart.sh lives && tools/test-image.sh
	@tools/test-package.sh

test-shipped: setup_for := tests
test-shipped: setup dist
	@tools/test-dist.sh

test-examples:
	@tools/test-examples.sh $(TRIED) $(ARGS)

test-first-run:
	@tools/test-first-run.sh

test-semver: setup
	@tools/test-semver.sh

# Not a part of `make test`: it compiles everything once more, as `make run` does.
test-install: setup
	@ROCKSDB_LIB_DIR=$$(tools/rocksdb.sh) ROCKSDB_STATIC=1 tools/test-install.sh

deny test-licences:
	@deny=$$(tools/cargo-deny.sh); "$$deny" --locked check --hide-inclusion-graph bans licenses sources

docs:
	@export UPDATE_EXPECT=1; $(CARGO) test --quiet --workspace --lib the_page_is_up_to_date
	@export UPDATE_EXPECT=1; $(CARGO) test --quiet --workspace --test it what_the_program_speaks
	@tools/test-chart.sh update

# The preprocessor in book.toml needs mdBook 0.5.
book:
	@tools/book.py check
	@if [[ $$(mdbook --version 2>/dev/null) == 'mdbook v0.5.'* ]]; then mdbook build; else \
	  tools/setup.sh; mdbook=$$(tools/crate.sh mdbook 0.5.2); "$$mdbook" build; fi
	@echo 'heronry: the manual is target/book/index.html'

# The same selection of packages as in test-rust, so that features and counts are the same.
instructions:
	@export HERON_INSTRUCTIONS=record; $(CARGO) test --quiet --workspace --test instructions -- --nocapture

clean:
	@cargo clean
	@rm -f target/{release,quick,incremental}/heronry{,-loadtest}
