# The developer's commands. `make help` lists them.

CARGO ?= cargo
GO ?= go
VERSION := $(shell bash -c '. release/settings.sh && echo "$$version"')
IMAGE ?= localhost/coterie:$(VERSION)
SEEDS ?= 500
FROM ?= 1
SECONDS ?= 10
ROUNDS ?= 2
# The sidecars' threads in `make chaos`, one run each. `make test` uses one, and `make test-all` two.
THREADS := 1 2
# Whether the benchmarks, `make image` and `make dist` build the sidecar with profile-guided optimization.
PGO ?= yes
ifeq ($(filter yes no,$(PGO)),)
$(error PGO is `$(PGO)`; choose yes or no)
endif
# Sets the shell's `sidecar` to what the benchmarks measure: the program that SIDECAR names, or else a new build.
ifdef SIDECAR
with_sidecar = sidecar="$(SIDECAR)";
else ifeq ($(PGO),no)
with_sidecar = $(CARGO) build --release --package coterie-sidecar; sidecar=target/release/coterie-sidecar;
else
with_sidecar = sidecar=$$(CARGO="$(CARGO)" release/pgo.sh);
endif
RUN_BENCH := $(CARGO) run --release --quiet --package coterie-bench
# The previous release, from which a rolling upgrade starts.
RELEASED := 77f2ad53
BASELINE := $(RELEASED)
BASELINE_TREE := target/released/$(BASELINE)/source
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
# Every target selects the whole workspace and its dev-dependencies (through `--example`). With another selection,
# dependencies would have other features and be compiled again. Unlike `make demo` and `make test`, this build optimizes Raft:
# see docs/design/builds.md.
BUILD := $(CARGO) build --workspace --bins --example idle_sessions \
	--config=profile.dev.package.{openraft,coterie-replication}.opt-level=1
TEST := $(CARGO) test --workspace
# Lets the compiler's allocator use huge pages. See docs/design/builds.md.
ifeq ($(shell uname),Linux)
export MALLOC_CONF ?= thp:always,metadata_thp:always
endif
# Most tests wait most of their time.
export RUST_TEST_THREADS ?= 4
# The packages that `make test` leaves out: test tools and generated code. tests/tidy checks that this changes no dependency's features.
TOOLS := bench e2e example-worker fuzz manual pods processes proto proto-generator released sdk-driver workloads
QUICK_TEST := COTERIE_THREADS=1 COTERIE_TEST_SIDECARS=clients $(TEST) $(TOOLS:%=--exclude coterie-%)
# The test binaries of `make test`, of `make test-snippets`, and of `make test-programs` and `make test-failures`.
# tests/tidy checks that none is missing.
QUICK_TESTS := core fresh memory reference rules store wires
SNIPPET_TESTS := go java mixed python typescript
PROGRAM_TESTS := allocations api_reference cluster command_line conventions generated http_recording idle_sessions in_process pages partition preemption sdk stream transfers
# The runs of the conformance suite: protocol and sidecars.
SUITES := raft/members raft/clients primary-backup/members primary-backup/clients
# Those that run each test on all three wires. The others run it on one.
ALL_WIRES ?= $(SUITES)
# The sidecars that the tests of the Go and Python SDKs call, in one run each.
SDK_SIDECARS := members clients
# The SDKs that are tested.
SDK_LANGUAGES := go java python rust typescript
# The example applications that test-frameworks rolls out.
FRAMEWORKS := spring node fastapi
# The languages run side by side, each with its own cluster. The first command installs and checks what they share.
sdk_suite = tests/python.sh sdks lint; tests/python.sh sdks pytest --quiet test_sources.py test_calls.py; \
	$(MAKE) --no-print-directory --jobs 3 --output-sync $(SDK_LANGUAGES:%=sdk-scenarios-%)
sdk_tests = for sidecars in $(SDK_SIDECARS); do COTERIE_TEST_SIDECARS=$$sidecars client/$(1)/test.sh; done
# Runs a command whose clocks differ as after a suspend of a day.
AFTER_SUSPEND := unshare --map-root-user --time --boottime 86400
# SHARE=K/N runs every Nth test, scenario or seeded bug, from the Kth.
SHARE_FLAGS := $(if $(SHARE),--first $(subst /, --every ,$(SHARE)))
E2E := target/debug/coterie-e2e
RELEASED_SIDECAR := target/released/$(RELEASED)/coterie-sidecar
UPGRADE := target/debug/coterie-processes --folder target/upgrade $(if $(SEED),--seed "$(SEED)")
DIST := CARGO="$(CARGO)" PGO="$(PGO)" COTERIE_VERSION="$(VERSION)" COTERIE_ARCHES="$(ARCHES)" COTERIE_PROGRAMS="$(PROGRAMS)" \
	COTERIE_IMAGE_BASE="$(IMAGE_BASE)" release/dist.sh

.PHONY: help demo build kind test-kind kind-delete docs test-docs test-portable advisories pgo bench bench-compare bench-scale bench-fleet bench-backup bench-tenants bench-shards bench-faults test test-s3 test-fences test-page test-monitoring test-all test-clients test-programs test-suites test-go test-python test-java test-typescript test-sdks test-frameworks test-controller test-openapi test-sim sim sim-mutants sim-porcupine chaos test-neighbour test-upgrade test-released fuzz lint fmt deny generate generate-wire image e2e e2e-all needs-cargo needs-lint needs-curl needs-go \
	needs-python needs-java needs-postgresql needs-typescript needs-sdks needs-e2e released dist version test-install test-install-short \
	patroni test-patroni test-soak-checks soak test-release search test-failures test-snippets test-sim-short bench-failover unit-tests integration-tests

# The targets that `make help` lists first, in the order in which a contributor meets them.
MAIN_TARGETS := demo test fmt lint generate test-clients sim e2e kind docs

help: ## list these targets
	@awk -F ':.*## ' -v main='$(MAIN_TARGETS)' ' \
		/^[a-z0-9-]+:.*## / { names[++count] = $$1; lines[$$1] = sprintf("  make %-18s %s\n", $$1, $$2) } \
		END { \
			print "Start with these:"; \
			for (i = 1; i <= split(main, first, " "); i++) { printf "%s", lines[first[i]]; delete lines[first[i]] } \
			print "\nThe others, of which tests/README.md maps the tests:"; \
			for (i = 1; i <= count; i++) printf "%s", lines[names[i]] \
		}' $(MAKEFILE_LIST)

demo: needs-cargo ## build and run `coterie demo`: three members, three applications, and leaders that are killed
	$(CARGO) build --bin coterie-sidecar --bin coterie
	target/debug/coterie demo

build: needs-cargo ## build all programs and test tools into target/debug
	$(BUILD)

kind: ## build the image, install Coterie in a new kind cluster, and show an elected leader
	examples/kind/run.sh

test-kind: ## every step of the quick start on Kubernetes, on kind
	tests/e2e/kind.sh

kind-delete: ## delete the cluster of `make kind`
	examples/kind/run.sh delete

docs: ## build the manual as a site: target/site
	site/build.sh

test-docs: ## the site's navigation, search and tabs in Chromium
	site/test.sh

pgo: needs-cargo ## build the sidecar as the image has it, with profile-guided optimization: target/pgo/coterie-sidecar
	CARGO="$(CARGO)" release/pgo.sh

bench: needs-cargo ## the same load on Coterie, etcd and NATS, in alternating rounds: make bench BENCH='--quick --only write'
	$(with_sidecar) $(RUN_BENCH) -- --sidecar "$$sidecar" $(BENCH)

bench-compare: needs-cargo needs-go ## CPU time, rates and idle memory beside an earlier commit: make bench-compare BASELINE=77f2ad53
	tests/released/extract.sh $(BASELINE) $(BASELINE_TREE)
	$(if $(BASELINE_SIDECAR),,cd $(BASELINE_TREE) && $(CARGO) build --release --locked --package coterie-sidecar --target-dir target)
	$(if $(SIDECAR),,$(CARGO) build --release --package coterie-sidecar)
	$(CARGO) build --workspace --example compare
	target/debug/examples/compare --sidecar "$(or $(SIDECAR),target/release/coterie-sidecar)" --baseline $(BASELINE_TREE) \
		--baseline-sidecar "$(or $(BASELINE_SIDECAR),$(BASELINE_TREE)/target/release/coterie-sidecar)"

bench-scale: needs-cargo ## the cost of joins, lock names, entries and sequences as they accumulate: make bench-scale SCALE='locks --count 200000'
	$(with_sidecar) $(RUN_BENCH) --example scale -- --sidecar "$$sidecar" $(or $(SCALE),joins)

bench-fleet: needs-cargo ## what 1,000 and 10,000 client sidecars cost: make bench-fleet FLEET='processes --processes 300'
ifneq ($(FLEET),unused-names)
	$(CARGO) build --release --package coterie-pods
endif
	$(CARGO) build --workspace --example fleet
	$(with_sidecar) target/debug/examples/fleet --sidecar "$$sidecar" $(FLEET)

bench-backup: needs-cargo ## how a backup delays other requests, and its memory: make bench-backup BACKUP='--mib 50'
	$(CARGO) build --release --package coterie-cli
	$(with_sidecar) $(RUN_BENCH) --example backup -- --sidecar "$$sidecar" $(BACKUP)

bench-tenants: needs-cargo ## what rules, idle tenants and a busy neighbour cost: make bench-tenants TENANTS=idle
	$(with_sidecar) $(RUN_BENCH) --example tenants -- --sidecar "$$sidecar" $(TENANTS)

bench-shards: needs-cargo ## the hand-over of shards in rollouts and after a crash, and what idle ones cost
	$(with_sidecar) $(RUN_BENCH) --example shards -- --sidecar "$$sidecar"

bench-faults: needs-cargo needs-go ## Coterie beside etcd while disks, links and DNS are slow (root): make bench-faults FAULTS='flush-1s rtt-500ms'
	@for tool in unshare nsenter ip ss; do command -v $$tool >/dev/null || { echo "$$tool is missing: sudo apt-get install util-linux iproute2" >&2; exit 1; }; done
	$(BUILD)
ifeq ($(filter --sidecar% --help,$(FAULTS)),)
	$(with_sidecar) target/debug/coterie-processes bench-faults --sidecar "$$sidecar" $(FAULTS)
else
	target/debug/coterie-processes bench-faults $(FAULTS)
endif

test: needs-cargo needs-curl ## the quick check: unit tests, each conformance test through client sidecars, and a killed member
	$(CARGO) build --bin coterie-sidecar --bin coterie
	$(QUICK_TEST) --no-run --lib --bins $(QUICK_TESTS:%=--test %)
	@$(MAKE) --no-print-directory --jobs 2 --output-sync unit-tests integration-tests

# The unit tests compute while the others wait. On a busy machine, their threads would take most of the CPU from the others' sidecars.
unit-tests:
	nice env $(QUICK_TEST) --lib --bins

integration-tests:
	$(QUICK_TEST) $(QUICK_TESTS:%=--test %) -- --skip ::also_

test-release: needs-sdks ## every suite in full, with a table at the end; a second run resumes the first
	tests/release.sh

search: needs-sdks ## look for new faults: fresh seeds, the seeded bugs, fuzzing and the long soak; a second run resumes the first
	tests/release.sh search

test-portable: needs-cargo ## what also runs on macOS: the unit tests of the laptop's programs, and the conformance suite
	$(CARGO) build --bin coterie --bin coterie-sidecar
	$(CARGO) test --lib --package coterie-env --package coterie-store --package coterie-cli --package coterie-client
	$(CARGO) test --package coterie-conformance --test wires -- --skip ::also_

test-all: needs-sdks test lint deny test-sim test-clients test-failures test-programs test-snippets test-suites ## lint, and the tests of the programs, the SDKs and the simulator

test-clients: needs-sdks $(patsubst %,test-%,$(filter-out rust,$(SDK_LANGUAGES))) test-sdks ## each SDK's linter and tests, and the scenarios that all share

test-snippets: needs-sdks ## the manual's snippets in Go, Java, Python and TypeScript
	$(BUILD)
	$(TEST) $(SNIPPET_TESTS:%=--test %)

test-failures: needs-cargo ## clusters of real processes whose members fail, on two threads: make test-failures SHARE=1/3
	$(BUILD)
	$(TEST) --quiet --test cluster -- --list | sed -n '$(subst /,~,$(or $(SHARE),1/1)) s/: test$$//p' \
		| COTERIE_THREADS=2 xargs $(TEST) --test cluster -- --exact

# The unit tests are here for those of the tools. Selecting only the tools would compile their dependencies again.
test-programs: needs-sdks ## the commands, the Rust SDK, replicas in one process, the manual and the test tools
	$(BUILD)
	COTERIE_THREADS=2 $(TEST) $(patsubst %,--test %,$(filter-out cluster,$(PROGRAM_TESTS)))
	$(TEST) --lib --bins --exclude coterie-core
	$(AFTER_SUSPEND) $(TEST) --lib --bins --exclude coterie-core the_clock_counts_suspends
	$(TEST) --doc
	target/debug/coterie demo

test-suites: needs-cargo ## the conformance suite on all wires: on disk and in memory, through members and clients, and for two tenants at once
	$(BUILD)
	$(foreach suite,$(SUITES),COTERIE_THREADS=2 COTERIE_TEST_PROTOCOL=$(subst /, COTERIE_TEST_SIDECARS=,$(suite)) \
		$(TEST) --test wires $(if $(filter $(suite),$(ALL_WIRES)),,-- --skip ::also_);)
	COTERIE_TEST_SIDECARS=tenants $(TEST) --test wires -- --skip ::also_

test-sim: needs-cargo ## the simulator's scenarios with fixed seeds, and the model of primary-backup
	cd tests/sim && $(CARGO) test --release

test-sim-short: needs-cargo ## one seed of each of the simulator's scenarios, and one seeded bug: make test-sim-short FROM=7
	cd tests/sim && for scenario in --clients '--tenants --in-memory' --slow; do \
		echo "seed $(FROM) $$scenario"; $(CARGO) run --release --quiet -- "$(FROM)" $$scenario >/dev/null; done
	cd tests/sim && for scenario in smoke frozen stop upgrade restore copies re-creation grid; do \
		echo "seed 1 --$$scenario"; $(CARGO) run --release --quiet -- 1 --$$scenario >/dev/null; done
	cd tests/sim && $(CARGO) run --release --quiet -- --mutants 10 --first 1 --every 1000

test-go: needs-cargo needs-go ## the Go SDK's linter, and its tests against real processes
	$(BUILD)
	$(call sdk_tests,go)
	cd client/go && $(AFTER_SUSPEND) $(GO) test -race -count=1 -run ClockCountsSuspends .
	cd tests/bench/generators/go && test -z "$$(gofmt -l .)" && $(GO) vet ./...

test-python: needs-cargo needs-python ## the same for Python, and the tests of tooz; installs its dependencies into target/python
	$(BUILD)
	$(call sdk_tests,python)
	$(AFTER_SUSPEND) client/python/test.sh tests/test_clock.py
	tests/python.sh tooz lint
	tests/python.sh tooz pytest --check-counts

test-java: needs-cargo needs-java needs-postgresql ## the same for Java and Spring, and Guava's tests of a ConcurrentMap
	$(BUILD)
	client/java/test.sh

test-typescript: needs-cargo needs-typescript ## the same for TypeScript
	$(BUILD)
	client/typescript/test.sh

test-sdks: needs-sdks ## the scenarios that all SDKs share: make test-sdks SDK_LANGUAGES=go SDK_SIDECARS=clients
	$(BUILD)
	$(sdk_suite)
	tests/python.sh sdks pytest --quiet test_values.py $(SDK_LANGUAGES:%=--language=%)

sdk-scenarios-%:
	tests/python.sh sdks pytest --ignore=test_{sources,calls,values}.py --language=$* $(SDK_SIDECARS:%=--sidecars=%) $(SDK_FLAGS)

test-frameworks: needs-sdks ## roll out each example application under load, and step its clock: make test-frameworks FRAMEWORKS=node
	$(if $(filter spring,$(FRAMEWORKS)),@$(MAKE) --silent needs-postgresql)
	$(BUILD)
	tests/python.sh frameworks lint
	for framework in $(FRAMEWORKS); do tests/python.sh frameworks pytest -k $$framework; done

patroni: needs-cargo needs-python ## run three members, three client sidecars, and three Patronis with PostgreSQL
	$(CARGO) build --bin coterie-sidecar --bin coterie
	tests/python.sh patroni python -m demo

test-patroni: needs-cargo needs-python ## Patroni through 30 faults, on Coterie and on etcd: make test-patroni SEED=7, or SHORT=yes
	$(BUILD)
	tests/python.sh patroni lint
	tests/python.sh patroni pytest $(if $(filter yes,$(SHORT)),--short) $(if $(SEED),--seed "$(SEED)")

test-soak-checks: needs-python ## lint the soak test, and show that each of its checks fails on a forged history
	tests/python.sh soak lint
	tests/python.sh soak pytest --quiet

soak: needs-sdks test-soak-checks $(RELEASED_SIDECAR) ## Patroni and workers in all languages through 90 minutes of faults: make soak MINUTES=10 SEED=7
	$(if $(SIDECAR),,$(CARGO) build --release --package coterie-sidecar)
	$(BUILD)
	tests/python.sh soak python -m soak --build-drivers --released $(RELEASED_SIDECAR) \
		$(if $(MINUTES),--minutes "$(MINUTES)") $(if $(SEED),--seed "$(SEED)") $(if $(SIDECAR),--sidecar "$(SIDECAR)")

test-controller: needs-cargo needs-go ## the linter and the unit tests of the sharded Kubernetes controller
	$(BUILD)
	examples/controller/test.sh

test-openapi: needs-cargo needs-python ## clients that are generated from the OpenAPI document, in TypeScript and Python; needs npm
	$(BUILD)
	tests/python.sh openapi lint
	tests/python.sh openapi tests/openapi/run.sh

sim: needs-cargo ## simulate faults for many seeds, and for a quarter of them in memory: make sim SEEDS=500 FROM=1
	cd tests/sim && $(CARGO) run --release --quiet -- --seeds "$(SEEDS)" --from "$(FROM)"
	cd tests/sim && $(CARGO) run --release --quiet -- --seeds "$$(($(SEEDS) / 4))" --from "$(FROM)" --in-memory

sim-mutants: needs-cargo ## show that the simulator finds each seeded bug: make sim-mutants SEEDS=200
	cd tests/sim && $(CARGO) run --release --quiet -- --mutants "$(SEEDS)" --from "$(FROM)" $(SHARE_FLAGS)

sim-porcupine: SEEDS = 20
sim-porcupine: needs-cargo needs-go ## compare the simulator's linearizability checker with Porcupine: make sim-porcupine SEEDS=20
	rm -rf tests/sim/target/histories
	cd tests/sim && $(CARGO) run --release --quiet -- --seeds "$(SEEDS)" --from "$(FROM)" --histories target/histories
	cd tests/sim/porcupine && $(GO) test . && $(GO) run . ../target/histories

chaos: needs-cargo ## kill, pause and fill the disks of real processes, and check their clients' histories: make chaos ROUNDS=2 SEED=7
	@command -v unshare >/dev/null && command -v mkfs.ext4 >/dev/null || { echo 'unshare or mkfs.ext4 is missing: sudo apt-get install util-linux e2fsprogs' >&2; exit 1; }
	$(BUILD)
	for threads in $(THREADS); do COTERIE_THREADS=$$threads target/debug/coterie-processes --rounds "$(ROUNDS)" $(if $(SEED),--seed "$(SEED)"); done

test-neighbour: needs-cargo ## play a careless tenant against sidecars in memory cgroups; needs root: make test-neighbour SEED=7 SHORT=yes
	$(BUILD)
	target/debug/coterie-neighbour $(if $(SEED),--seed "$(SEED)") $(if $(filter yes,$(SHORT)),--only gets-stream --only puts-http --only drawn --seconds 60)

test-s3: needs-cargo ## back up to an S3 server on loopback, and restore from it; needs `weed` of SeaweedFS
	$(BUILD)
	tests/s3/run.sh

test-fences: needs-cargo ## the manual's fences against PostgreSQL and Redis, with terms above 2^53
	$(BUILD)
	tests/fences/run.sh

test-page: needs-cargo needs-python ## the sidecar's status page in Chromium; UPDATE=1 also rewrites its pictures, with pngquant
	$(BUILD)
	tests/python.sh page lint
	tests/python.sh page pytest

test-monitoring: needs-cargo ## the chart's alert rules and monitoring values, and the manual's query for KEDA
	tests/monitoring/run.sh
	$(BUILD)
	tests/monitoring/autoscaling.sh

test-upgrade: needs-cargo $(RELEASED_SIDECAR) ## upgrade the previous release under load and go back: processes, the simulator, Kubernetes
	$(BUILD)
	$(UPGRADE) --upgrade-from $(RELEASED_SIDECAR) --revisions $(if $(filter yes,$(SHORT)),1,5)
ifneq ($(SHORT),yes)
	$(UPGRADE) --upgrade-from $(RELEASED_SIDECAR) --revisions 1 --in-memory
	cd tests/sim && $(CARGO) run --release --quiet -- "$(or $(SEED),1)" --upgrade >/dev/null
ifneq ($(KUBERNETES),no)
	@if tests/kube/kube.sh check; then $(E2E) run previous_release_upgraded clusters_upgraded_in_turn; \
	else echo 'Kubernetes: SKIPPED, tests/kube cannot run here'; fi
endif
endif

test-released: needs-sdks ## the previous release's manual, SDKs, configuration files and manifests against this tree
	$(BUILD)
	tests/released/run.sh $(RELEASED) $(if $(filter yes,$(SHORT)),-m 'not long')

# Builds all programs of the previous release, and prints their directory.
released: $(addprefix target/released/$(RELEASED)/,coterie coterie-sidecar coterie-operator coterie-worker)
	@echo "$(CURDIR)/target/released/$(RELEASED)"

# A program of a commit: target/released/COMMIT/PROGRAM
target/released/%:
	CARGO="$(CARGO)" tests/released/build.sh $(*D) $(*F)

fuzz: needs-cargo ## fuzz every parser of untrusted input for so many seconds: make fuzz SECONDS=10
	@command -v c++ >/dev/null || { echo 'a C++ compiler is missing: sudo apt-get install g++' >&2; exit 1; }
	CARGO="$(CARGO)" tests/fuzz/fuzz.sh "$(SECONDS)"

lint: needs-lint ## formatting, clippy, ShellCheck and actionlint, warnings are errors
	@if command -v shellcheck >/dev/null; then git ls-files -z '*.sh' .ci/run | xargs -0 shellcheck --external-sources --severity warning; \
	else echo 'ShellCheck: SKIPPED, it is missing: sudo apt-get install shellcheck'; fi
	@if command -v actionlint >/dev/null; then actionlint; \
	else echo 'actionlint: SKIPPED, it is missing: https://github.com/rhysd/actionlint'; fi
	[ "$$(uname)" != Linux ] || cc -fsyntax-only -Wall -Wextra -Werror tests/processes/tools/*.c
	release/version.sh --check
	.github/rust-version.sh --check
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets --features coterie-fuzz/targets -- -D warnings
	cd tests/sim && $(CARGO) fmt --check && $(CARGO) clippy --all-targets -- -D warnings

fmt: needs-cargo ## format everything
	$(CARGO) fmt --all
	cd tests/sim && $(CARGO) fmt

deny: needs-cargo ## licences, duplicate and unwanted crates, their sources
	@if $(CARGO) deny --version >/dev/null 2>&1; then $(CARGO) deny --locked --log-level error check licenses bans sources; \
	else echo 'deny: SKIPPED, cargo-deny is missing: cargo install --locked cargo-deny'; fi

advisories: needs-cargo ## known vulnerabilities of the dependencies; downloads the RustSec database
	@$(CARGO) deny --version >/dev/null 2>&1 || { echo 'cargo-deny is missing: cargo install --locked cargo-deny' >&2; exit 1; }
	$(CARGO) deny check advisories

generate-wire: needs-cargo ## regenerate only what follows from the .proto files: the wire code and the SDKs' tables of methods
	UPDATE=1 $(TEST) --quiet --test generated
	client/go/generate.sh
	client/python/generate.sh

generate: generate-wire ## regenerate the CRDs, the OpenAPI document, the reference pages and the SDKs' wire code
	$(BUILD)
	target/debug/coterie-operator crds --write
	UPDATE=1 $(TEST) --quiet --test reference
	UPDATE=1 $(TEST) --lib -- --quiet reference openapi

image: ## build the container image with docker or buildah: make image IMAGE=registry/coterie:TAG
	@if command -v docker >/dev/null; then docker build --build-arg "PGO=$(PGO)" --tag "$(IMAGE)" .; \
	elif command -v buildah >/dev/null; then buildah build --build-arg "PGO=$(PGO)" --tag "$(IMAGE)" .; \
	else echo 'docker or buildah is missing: sudo apt-get install --no-install-recommends buildah' >&2; exit 1; fi

dist: needs-cargo ## build the files of a release into target/dist; see docs/releasing.md: make dist VERSION=X.Y.Z
	$(DIST)

dist-%: needs-cargo
	$(DIST) $*

version: needs-cargo ## set the version in Cargo.toml and in all its copies: make version VERSION=X.Y.Z
	CARGO="$(CARGO)" release/version.sh "$(VERSION)"

test-install: needs-go dist ## install target/dist in every documented way, and elect a leader with each: make test-install CASES=python
	COTERIE_ARCHES="$(ARCHES)" tests/install/run.sh $(CASES)

test-install-short: needs-cargo needs-go ## the same with the debug programs, and without the cases that compile Rust, arm64 and Kubernetes
	$(BUILD)
	COTERIE_DIST=target/install/dist COTERIE_PROGRAMS=target/debug release/dist.sh
	COTERIE_DIST=target/install/dist tests/install/run.sh $(or $(CASES),--short)

e2e: needs-e2e ## the core scenarios on a real Kubernetes: KUBECONFIG, else kind, else tests/kube (root)
	$(BUILD)
	$(E2E) run $(or $(SCENARIOS),$(SHARE_FLAGS))

e2e-all: needs-e2e ## every scenario on a real Kubernetes
	$(BUILD)
	$(E2E) run --all $(E2E_FLAGS)

bench-failover: needs-e2e ## the failover of in-memory partitions when a Kubernetes node dies; fails above 2 s
	$(BUILD)
	COTERIE_FAILOVER_MS_MAX=2000 $(E2E) run primary_killed_under_load

needs-cargo:
	@command -v $(CARGO) >/dev/null || { echo 'cargo is missing: https://rustup.rs' >&2; exit 1; }
	@cc --version >/dev/null 2>&1 || { echo 'a C compiler and linker is missing: sudo apt-get install gcc libc6-dev, or on macOS xcode-select --install' >&2; exit 1; }

needs-lint: needs-cargo
	@$(CARGO) fmt --version >/dev/null 2>&1 && $(CARGO) clippy --version >/dev/null 2>&1 || { echo 'rustfmt or clippy is missing: rustup component add rustfmt clippy' >&2; exit 1; }

needs-curl:
	@command -v curl >/dev/null || { echo 'curl is missing: sudo apt-get install curl' >&2; exit 1; }

needs-go:
	@command -v $(GO) >/dev/null || { echo 'Go 1.27 or newer is missing: https://go.dev/dl' >&2; exit 1; }

needs-python:
	@python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null || { echo 'Python 3.15 or newer with venv is missing: https://www.python.org/downloads' >&2; exit 1; }

needs-java:
	@javac --release 25 --version >/dev/null 2>&1 && command -v mvn >/dev/null || { echo 'JDK 25 or Maven 3.10 is missing: https://adoptium.net, https://maven.apache.org' >&2; exit 1; }

needs-postgresql:
	@command -v pg_virtualenv >/dev/null || { echo 'PostgreSQL is missing: sudo apt-get install postgresql' >&2; exit 1; }

needs-typescript:
	@command -v npm >/dev/null && node -e 'process.exit(+(parseInt(process.versions.node) < 26))' || { echo 'Node.js 26 or newer is missing: https://nodejs.org' >&2; exit 1; }

needs-sdks: needs-cargo needs-python $(patsubst %,needs-%,$(filter-out rust,$(SDK_LANGUAGES)))

# The scenarios report a missing tool themselves. This reports it before the build.
needs-e2e: needs-cargo
	@if [ -n "$${KUBECONFIG:-}" ] || { command -v kind && { docker info || podman info; }; } >/dev/null 2>&1; then \
		for tool in kubectl helm; do command -v $$tool >/dev/null || { echo "$$tool is missing" >&2; exit 1; }; done; \
	else tests/kube/kube.sh check; fi
