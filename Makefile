# make test    the tests that this machine has the tools for; needs only Go. ALL=1 adds the longest ones
# make race    the same under the race detector
# make lint    golangci-lint, which includes go vet, and gofumpt
# make fuzz    every fuzz target for FUZZTIME each
# make bench   the benchmarks whose results are in docs/reference/benchmarks.md
# make clients third-party clients and their test suites against the binary; takes minutes
# make stores  both S3 drivers against MinIO, SeaweedFS and Garage from PATH
# make compat  compare responses with Apache Kafka's and write docs/reference/compatibility.md
# make machine systemd, Docker, Kubernetes and power cuts in a QEMU guest; TESTS='TestA|TestB' selects tests
# make soak    the long runs: more crash points and kills, new stories, fuzzing, whole suites, the largest sizes
# make stories random stories with new seeds: STORIES=500
# make mutants check that tests detect injected bugs: MUTANTS=all, names (R14-*) or a shard (2/3)
# make simulation-mutants  check that the cluster simulation alone detects a set of mutants
# make cluster a temporary PostgreSQL and three nodes on this machine
# make console the web console's linter, type checker and browser tests
# make dist    release archives for PLATFORMS in dist/
# make docs    the pages that are generated from code

GO        ?= go
FUZZTIME  ?= 5s
SOAKFUZZ  ?= 5m
PKGS      ?= ./...
MUTANTS   ?= all
RUNS      ?= 1
STORIES   ?= 500
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64

# A test that lacks S3 keys must fail, and not ask for those of the machine's IAM role.
test race soak stores clients compat mutants bench: export AWS_EC2_METADATA_DISABLED = true

# The compiler, the linker and most tests spend much of their time collecting garbage with the default
# GOGC. Property tests get the same inputs in every run. RAPID_SEED=0 and make soak choose random ones.
GO_FAST    = GOGC=400 $(GO)
TEST       = RAPID_SEED=$(or $(RAPID_SEED),1) $(GO_FAST) test -vet=off
# Most packages spend part of their time waiting, so they run one more at a time than there are cores.
AT_ONCE    = $(shell expr `getconf _NPROCESSORS_ONLN` + 1)
LINT       = GOMEMLIMIT=4GiB $(GO_FAST) run -modfile=.ci/tools.mod github.com/golangci/golangci-lint/v2/cmd/golangci-lint
CONSOLE    = gateway/internal/console
NPM        = npm --prefix $(CONSOLE) --loglevel=error

.PHONY: all build test race lint fmt fuzz bench bench-peers clients stores compat soak mutants cluster demo docs s3srv tools clean
.PHONY: machine stories race-build simulation-mutants console console-lint console-test dist

all: build test

build:
	$(GO) build -trimpath -o bin/strandline ./cmd/strandline

# The S3 server of the tests is versitygw, built from its Go module. It is built
# here, not inside a test, so that a slow first build cannot run into a test's
# time limit.
s3srv:
	@$(GO_FAST) -C testenv/s3srv/server run -exec=true .

test:
	@GO='$(GO)' ALL='$(ALL)' .ci/test $(filter-out ./...,$(PKGS))

# Needs Node.js 26 and Chromium.
console: console-lint console-test

$(CONSOLE)/node_modules: $(CONSOLE)/package-lock.json
	$(NPM) ci --ignore-scripts --no-audit --no-fund
	@touch $@

console-lint: $(CONSOLE)/node_modules
	$(NPM) run lint

# Unlike make build, this has the flags of the tests, and so reuses their compiled packages.
console-test: $(CONSOLE)/node_modules
	$(GO_FAST) build -ldflags=-w -o bin/strandline ./cmd/strandline
	$(NPM) test

dist:
	rm -rf dist
	CGO_ENABLED=0 GOFLAGS=-trimpath .ci/dist dist $(PLATFORMS)

# SQLite, translated to Go, shares no memory between goroutines and is twenty times slower with
# race instrumentation. SHORT=-short reduces the data sizes and rounds of the largest tests, and leaves
# out those that repeat one sequence of operations with a fault at each step, the longest ones, and those
# that limit elapsed time. TESTS='TestA|TestB' selects tests.
SWEEPS = AtEveryOperation|AtEveryStep|EveryOperationFails|CrashDuring|CrashCopies|SQLiteAgainstModel
TIMED  = CompileBombs|FailingTakesNoTime|LargePolicySettings
LONG   = Chaos RollingUpgrade.* ElectAndReopenReportTheRealState ReleasesRefuseALaterLevel Downgrade \
         PolicyOfAnAuthor NewProjects NewCompactionProjects CargoProjectWithDependency ParseJSONExample \
         ArchiveRunsTheDemoOutsideTheCheckout IdlePartitions SlowClientsDoNotDelayOthers
RACE   = -race -gcflags='github.com/ncruces/go-sqlite3-wasm/...=-race=false'
race: s3srv tools
	$(TEST) $(RACE) -count=1 $(SHORT) $(if $(TESTS),-run '^($(TESTS))$$') -p $(AT_ONCE) \
	  $(if $(SHORT),-skip "$(SWEEPS)|^Test($(TIMED)|$$(echo $(LONG) | tr ' ' '|'))\$$") \
	  -timeout 30m $(PKGS)

# Compiles most of what make race needs. CI does so while other tests leave a core idle.
race-build:
	$(GO_FAST) build $(RACE) ./testenv

# Lists the tests that are skipped because a tool is missing.
tools:
	@command -v kcat >/dev/null 2>&1 || echo "skipped: tests with kcat (librdkafka); to run them: apt-get install kcat"
	@curl --json {} --version >/dev/null 2>&1 && command -v minio >/dev/null || \
	  echo "skipped: the quick start test; to run it: install curl 7.82 or later, and minio-server from conda-forge"
	@command -v clang >/dev/null 2>&1 && command -v wasm-ld >/dev/null 2>&1 || echo "skipped: policies in C; to run them: apt-get install clang lld"
	@[ -d "$$(rustc --print target-libdir --target wasm32-unknown-unknown --edition 2024 2>/dev/null)" ] || \
	  echo "skipped: policies in Rust; to run them: install Rust 1.100, then rustup target add wasm32-unknown-unknown"
	@[ -d "$$(/usr/bin/rustc --print target-libdir --target wasm32-unknown-unknown 2>/dev/null)" ] || \
	  echo "skipped: policies with Debian's Rust; to run them: apt-get install cargo libstd-rust-dev-wasm32 lld"
	@ls -d /usr/share/cargo/registry/serde_json-1* >/dev/null 2>&1 || echo "skipped: the example policy in Rust; to run it: apt-get install librust-serde-json-dev"
	@command -v asc >/dev/null 2>&1 || echo "skipped: policies in AssemblyScript; to run them: npm install --global assemblyscript@0.28"
	@command -v initdb >/dev/null 2>&1 || ls /usr/lib/postgresql/*/bin/initdb >/dev/null 2>&1 || echo "skipped: the PostgreSQL store and clusters of real processes; to run them: apt-get install postgresql"
	@command -v pgbouncer >/dev/null 2>&1 || [ -x /usr/sbin/pgbouncer ] || echo "skipped: PostgreSQL behind PgBouncer; to run it: apt-get install pgbouncer"
	@[ -n "$$STRANDLINE_TEST_RELEASED" ] || echo "skipped: tests that run the released binaries; to run them: .ci/released DIR, then set STRANDLINE_TEST_RELEASED=DIR"
	@for tool in actionlint pytest docker-compose helm kubernetes-validate promtool; do command -v $$tool >/dev/null || \
	  echo "skipped: checking deployment files with $$tool; to run it: .ci/validators DIR, then add DIR/bin to PATH"; done
	@command -v systemd-analyze >/dev/null || echo "skipped: checking the systemd unit; to run it: apt-get install systemd"
	@echo "skipped: the web console's browser tests, which need Chromium and Node.js 26; to run them: make console"
	@echo "skipped: deployments and power cuts in a virtual machine; to run them: make machine"
	@echo "skipped: test suites of third-party clients, which take minutes; to run them: make clients"

lint:
	$(LINT) run --allow-parallel-runners $(PKGS)
	$(LINT) fmt --diff $(PKGS)

fmt:
	$(LINT) fmt $(PKGS)

fuzz:
	@.ci/fuzz $(FUZZTIME)

bench: s3srv
	$(GO) test -run '^$$' -bench . -benchmem $(PKGS)

# Compares throughput with Apache Kafka, and rewrites the tables and chart. Needs Java 25, Maven 3.10, PostgreSQL,
# and an idle machine for most of an hour.
bench-peers:
	testenv/clients/install java tiered
	STRANDLINE_TEST_COMPAT=docs/reference/benchmarks.md $(GO) test -v -run '^$$' -bench Peers -benchtime 1x -timeout 90m ./testenv/clients/compat

# Needs a C compiler, Node.js 26, Python 3.15, Java 25 and Maven 3.10.
clients:
	testenv/clients/install
	STRANDLINE_TEST_CLIENTS=1 $(GO) test -count=1 -timeout 20m -run '^TestClients' ./testenv/clients ./testenv/clients/compat

# Needs minio, weed and garage on PATH (conda-forge: minio-server, seaweedfs, garage).
stores:
	STRANDLINE_TEST_STORES=1 $(GO) test -count=1 -parallel 8 -timeout 1h ./testenv/stores

# Needs a JDK 25, Maven 3.10, Node.js 26, Python 3.15 and, for Quix Streams, Python 3.14.
compat:
	testenv/clients/install node python java ecosystem
	STRANDLINE_TEST_COMPAT=docs/reference/compatibility.md $(GO) test -count=1 -timeout 90m -v ./testenv/clients/compat
	STRANDLINE_TEST_COMPAT=1 $(GO) test -count=1 -timeout 20m -run TestStreamsCounts ./testenv/multinode
	STRANDLINE_TEST_COMPAT=1 $(GO) test -count=1 -timeout 20m -run TestOAuthClients ./testenv/clients

# Needs Linux on amd64, and names the programs that it lacks. The first run builds the guest, and needs root.
machine:
	STRANDLINE_TEST_MACHINE=1 $(GO) test -count=1 -timeout 3h -v $(if $(TESTS),-run '^($(TESTS))$$') ./testenv/machine $(ARGS)

# Takes hours, and SOAKFUZZ for each of about 100 fuzz targets. Needs the tools of make clients, stores and machine.
# It skips the tests of the image without root and buildah, and those of Ceph without radosgw, ceph-mon and ceph-osd.
soak: s3srv
	testenv/clients/install
	STRANDLINE_SOAK=1 STRANDLINE_TEST_CLIENTS=1 $(GO) test -timeout 6h -count=1 $(PKGS)
	$(MAKE) stories
	$(MAKE) machine
	@.ci/fuzz $(SOAKFUZZ)

stories:
	$(TEST) -count=1 -timeout 6h -v -run '^TestStories$$' ./testenv/simulation -fresh -seeds $(STORIES)
	$(TEST) -count=1 -timeout 6h -v -run '^TestLossStories$$' ./testenv/simulation -fresh -seeds $(STORIES)
	$(TEST) -count=1 -timeout 6h -v -run '^TestLate(Classic)?Disks$$' ./testenv/simulation -fresh -seeds $(STORIES)
	$(TEST) -count=1 -timeout 6h -v -run '^TestNoticedRollbacks$$' ./testenv/simulation -fresh -seeds $(STORIES)
	$(TEST) -count=1 -timeout 6h -v -run '^TestUndoneTrims$$' ./testenv/simulation -fresh -seeds $(STORIES)
	$(TEST) -count=1 -timeout 6h -v -run '^TestOutdatedDisks$$' ./testenv/simulation -fresh -seeds $(STORIES)
	$(TEST) -count=1 -timeout 6h -v -run '^TestDiscardedMarkers$$' ./testenv/simulation -fresh -seeds $(STORIES)
	$(TEST) -count=1 -timeout 6h -v -run '^TestRefilledGaps$$' ./testenv/simulation -fresh -seeds $(STORIES)
	$(TEST) -count=1 -timeout 6h -v -run '^TestRestoredMachines$$' ./testenv/simulation -fresh -seeds $(STORIES)

# Each mutant needs a build and a test run, so running all of them is slow.
mutants:
	STRANDLINE_MUTANTS='$(MUTANTS)' STRANDLINE_MUTANT_RUNS='$(RUNS)' $(GO_FAST) test -count=1 -timeout 6h -run '^TestMutants' ./testenv/mutants

simulation-mutants:
	STRANDLINE_SIMULATION_MUTANTS=1 $(GO) test -count=1 -timeout 60m -v -run '^TestSimulationKills' ./testenv/mutants

cluster: build
	$(GO) run ./testenv/localcluster

demo:
	$(GO) run ./cmd/strandline demo

docs:
	$(GO) run ./cmd/strandline config reference > docs/reference/configuration.md

clean:
	rm -rf bin dist
