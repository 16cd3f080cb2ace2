# make alone prints the targets. Each is one line that can be typed by hand.
DATA ?= ./.vipkv
NODES ?= 3
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
SEEDS ?= 200
HOURS ?= 1
TEST_TIMEOUT ?= 30m
MESSAGES ?=
ACCEPT ?= go test ./chaos/proc -run Accept -count=1 -v -timeout=60m -rounds=10 -trials=9 -data=$(MESSAGES)
CHAOS ?= go test ./chaos/machine -run 'TestChaos|TestPowerLoss' -count=1 -v -timeout=60m
FAILOVER ?= go test ./chaos/suite/failover -run TestFailover -count=1 -v -timeout=120m
TRIALS ?= 9
SMOKE ?= go test ./chaos/proc -run Smoke -count=1 -v -timeout=10m
BENCH ?=
BASE ?= HEAD~1
LOAD ?= bin/vipkv bench put --callers 1,64,256
PROTOS := $(wildcard proto/vipkv/v1/*.proto proto/vipkv/node/v1/*.proto)
STAGE := ./tools/stage.sh
TOOL := go tool -modfile=tools/go.mod
# These packages take minutes with the race detector. make test runs them without it, and the tests in RACE_SAMPLE with it.
HEAVY := ./kv/node ./raftstore ./raftstore/engine/...
RACE_SAMPLE := ^Test(ThreeNodes|SnapshotIsolation|WatchKeysThroughSplitsAndRestarts|OneClientForManyTenants|SplitUnderFire|LossyNetwork)$$
# The other packages in which goroutines meet. The PURE packages have none: the race detector would only make them slow.
RACE = $(shell go list ./kv/... ./raftstore/transport ./txn ./txn/fair ./txn/traffic ./placement ./placement/tso ./encryption \
	./proto/authz ./proto/dial ./proto/pipe ./chaos/workload/load | grep -v '/kv/node$$')
# These have a target of their own.
APART := /chaos/(proc|bubble|live|netns|disk|limits|sandbox|upgrade)$$
# These tests of kv/node and kv/gateway move much data, which is slow with the race detector. make test-all runs them.
LARGE := TestLargestTransaction|TestFanOut|TestUnreadPipesDoNotLock|TestTinyFrames|TestIdlePipesHoldNo|TestUnreadAnswersHoldNo
INTEGRATION = $(shell grep -rlE --include='*.go' '^//go:build.*integration' . | xargs -n1 dirname | sort -u)
FUZZ_TIME ?= 10s

# As in the release, nothing needs a C compiler but the race detector. Pebble would bring half a minute of C with it.
export CGO_ENABLED := 0
RACED := CGO_ENABLED=1 go test -race -tags pebblegozstd

# The compiler and the linters spend less time collecting garbage this way.
lint: export GOGC := 400

.DEFAULT_GOAL := help

help: ## print the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | sort | expand -t 16

build: ## build bin/vipkv
	go build -trimpath -buildvcs=auto -ldflags "-X main.buildVersion=$$(./tools/version.sh)" -o bin/vipkv ./cmd/vipkv

dist: ## build archives, .deb packages and checksums into bin/dist (PLATFORMS=linux/amd64: only this one)
	./tools/dist.sh $(PLATFORMS)

image: ## build the container image vipkv:latest with podman or docker (IMAGE=NAME:TAG)
	./tools/image.sh $(IMAGE)

run: build ## start a three-node cluster on this machine (DATA=./.vipkv, NODES=3); Ctrl-C stops it
	bin/vipkv demo --nodes $(NODES) --data $(DATA)

.PHONY: chat
chat: build ## start a cluster and a chat application on it (ASSISTANT='COMMAND' answers to @assistant)
	go build -o bin/chat ./cmd/chat
	@./tools/chat.sh $(DATA)/chat

test: ## unit tests, race tests, 50 seeds, and a cluster of processes whose nodes are killed (ten minutes on two cores)
	@$(STAGE) unit $(MAKE) unit
	@$(STAGE) race $(MAKE) race
	@$(STAGE) "smoke, sim" ./tools/beside.sh "$(MAKE) sim SEEDS=50" "$(SMOKE)"
	@echo "make test-all runs what is left: large data, mutants, more seeds, faults of processes and machines, a short soak"

test-quick: ## the quick stages of test-all, which CI runs too
	@$(STAGE) nullcipher $(MAKE) nullcipher
	@$(STAGE) no-faults $(MAKE) no-faults
	@$(STAGE) costs $(MAKE) costs

test-all: lint test-quick ## the tests that make test leaves out (about an hour; some need root)
	@$(STAGE) "tests of the bench" ./tools/lint-bench.sh
	@$(STAGE) long $(MAKE) long
	@$(STAGE) race-heavy $(MAKE) race-heavy
	@$(STAGE) "large data" env $(RACED) -short -vet=off -run '$(LARGE)' ./kv/node ./kv/gateway
	@$(STAGE) "random steps" go test -tags assertions ./raftstore/replica -run 'TestRandomSteps$$' -from=121 -seeds=600
	@$(STAGE) "processes, sim, mutants" ./tools/beside.sh "$(MAKE) sim mutants" "$(MAKE) processes"
	@$(STAGE) machines $(MAKE) machines
	@$(STAGE) migration $(MAKE) migration
	@$(STAGE) bubble $(MAKE) bubble
	@$(STAGE) chaos-short $(MAKE) chaos-short
	@$(STAGE) soak-short $(MAKE) soak-short

test-integration: ## tests with real MinIO, Vault, Chromium and Prometheus, which must be on PATH (docs/internals/testing.md)
	go test -tags integration -run '^TestIntegration' -count=1 -p 1 -vet=off -timeout=15m $(INTEGRATION)

unit: ## the tests of all packages that have no other target
	go test -tags assertions -short -skip '$(LARGE)' -p 3 -vet=off -timeout $(TEST_TIMEOUT) $(HEAVY) \
		$(filter-out $(RACE),$(shell go list ./... | grep -vE '$(APART)'))

long: ## the packages whose tests -short skips or shortens, in full
	go test -tags assertions -vet=off -timeout $(TEST_TIMEOUT) \
		$$(grep -rlF --include='*_test.go' 'testing.Short()' . | xargs -n1 dirname | sort -u | grep -vE '$(APART)')

race: ## the tests of packages with goroutines, with the race detector
	$(RACED) -short -skip '$(LARGE)' -p 3 -vet=off -timeout $(TEST_TIMEOUT) $(RACE)
	$(RACED) -short -run '$(RACE_SAMPLE)' -vet=off -timeout $(TEST_TIMEOUT) ./kv/node ./raftstore

race-heavy: ## all tests of nodes, the raftstore and the engine, with the race detector
	$(RACED) -short -skip '$(LARGE)' -p 3 -vet=off -timeout $(TEST_TIMEOUT) $(HEAVY)

sim: ## simulate a cluster with SEEDS=200 different seeds
	./tools/sim.sh $(SEEDS)

mutants: ## check that the simulator finds deliberate bugs
	./tools/mutants-once.sh

mutants-full: ## the same with 20 runs for each bug (MUTANTS=A,B: only these); writes docs/internals/mutants.md (15 min)
	./tools/mutants.sh 20 300 $(MUTANTS)

nullcipher: ## check that the search for plaintext finds it in a build that does not encrypt
	go test -tags nullcipher ./encryption ./kv/node -run 'Null|Canar' -count=1

no-faults: build ## check that the release binary has no code that injects faults
	go build -tags chaos -o bin/vipkv-chaos ./cmd/vipkv
	go tool nm bin/vipkv-chaos | grep vipkv/proto/fault >/dev/null
	! go tool nm bin/vipkv | grep vipkv/proto/fault

processes: ## tests with real processes: faults, bad input, a short acceptance run, vipkv chaos run
	go test ./chaos/proc -count=1 -timeout=30m
	go test ./chaos/live -count=1 -timeout=10m

machines: ## tests of the network namespaces and disks that make chaos uses (as root; CHAOS_REQUIRE=1: skip none)
	go test ./chaos/host/sandbox ./chaos/host/netns ./chaos/host/disk ./chaos/host/limits -count=1 -timeout=10m

chaos-short: ## each fault of networks and disks once, on real processes, as root (7 min)
	$(CHAOS) -rounds=1 -hold=6s

chaos: ## faults of networks and disks for 20 minutes, on real processes, as root
	$(CHAOS) -rounds=2 -hold=15s

chaos-hour: ## kills, pauses, network cuts and moves of leaders for an hour, on real processes, as root
	$(CHAOS) -timeout=2h -rounds=15 -hold=30s -faults=kill,pause,isolate,cut-send,cut-pair,move-leaders

failover: ## measure how long writes wait after each fault, as root (TRIALS=9; WRITE=1 updates docs/reference/failover.md)
	$(FAILOVER) -trials=$(TRIALS) $(if $(WRITE),-doc=$(CURDIR)/docs/reference/failover.md -figures=$(CURDIR)/docs/internals/failover.json)

density: ## measure 100,000 idle tenants, and 200 and 20,000 active ones against one (three minutes)
	go test ./chaos/proc -run TestDensity -count=1 -timeout=20m -v -tenants=100000

neighbour: ## measure a tenant's writes while another tenant overloads the cluster (LOADS=REGEXP: only these loads)
	go test ./chaos/proc -run TestNeighbour -count=1 -timeout=30m -v -windows=5 -loads='$(LOADS)'

way: ## print the files and functions that a Put executes
	./tools/way.sh

chaos-smoke: ## kill and pause real processes for a minute
	$(SMOKE)

bubble: ## real nodes in virtual time, with the race detector: power losses, network cuts, wrong clocks, copied directories
	$(RACED) ./chaos/bubble -count=1 -timeout=30m

costs: ## compare what each operation costs (round trips, log entries, syncs, allocations) with the allowed figures (WRITE=1 sets them)
	$(if $(WRITE),VIPKV_WRITE_COSTS=1) go test ./chaos/bubble -run TestCosts -count=1 -v

cpu: ## compare the processor time of a put and a get with that of an earlier commit (BASE=HEAD~1), in two minutes
	./tools/cpu.sh $(BASE)

bubble-day: ## an idle cluster for a day of virtual time
	VIPKV_BUBBLE_IDLE=24h go test ./chaos/bubble -run TestIdle -count=1 -v -timeout=30m

soak-short: ## make soak for two minutes
	go test ./chaos/suite/soak -count=1 -timeout=10m -hours=0.034

soak: ## load and faults for HOURS=1: the memory of the nodes must not grow
	go test ./chaos/suite/soak -count=1 -v -timeout=0 -hours=$(HOURS)

sales-day: ## play a sales day on real processes; the report is in bin/sales-day (DAY=-peak=500: flags, see docs/operate/load.md)
	go test ./chaos/suite/salesday -count=1 -v -timeout=30m -out=$(CURDIR)/bin/sales-day $(DAY)

accept: ## the long acceptance run with real processes and kills (MESSAGES=FILE: a file to import)
	$(ACCEPT)

bench: build build-bench ## run the chat workload and compare with etcd, in an hour (BENCH=-help shows the flags)
	$(if $(BENCH),,$(MAKE) bench-chat bench-plain)
	bin/bench $(BENCH)
	$(if $(BENCH),,$(MAKE) bench-watch)

.PHONY: bench-chat bench-plain bench-single
bench-chat: build build-bench ## compare a chat workload with etcd, NATS and PostgreSQL (half an hour; MESSAGES=FILE: its texts)
	bin/bench -chat -messages '$(MESSAGES)' $(BENCH)

bench-plain: build build-bench ## compare with an etcd without TLS and authentication (six minutes)
	bin/bench -peer etcd-plain -only '^(put|get|scan|transfer), (64|256)$$' $(BENCH)

CASE ?= ranges
bench-single: build build-bench ## measure VIPKV alone: CASE=ranges (64 against one), keys (2,000,000 against 20,000) or idle
	bin/bench -single $(CASE) $(BENCH)

bench-watch: build build-bench ## compare watches with those of etcd (three minutes)
	bin/bench -watches -keys 10000 $(BENCH)

.PHONY: bench-http
bench-http: build build-bench ## compare gets and puts over HTTP with etcd's JSON gateway (three minutes)
	bin/bench -http -only '^(put|get), 64$$' $(BENCH)

bench-all: build build-bench ## compare with etcd, with more measurements (half an hour)
	bin/bench -all $(BENCH)

bench-contention: build ## measure 256 callers on one key, and on ten accounts (two minutes)
	./tools/contention.sh $(BENCH)

bench-growth: build build-bench ## compare 10,000 ranges with one, and measure 20,000 idle ranges (ten minutes)
	bin/bench -ranges 10000 -only '^(put|get), 64$$' $(BENCH)

bench-saturated: build build-bench ## check that 1,000 ranges on busy processors cause no elections (half an hour)
	bin/bench -ranges 1000 -saturate 30m -all -only '^50/50, 256$$' $(BENCH)

bench-others: build build-bench ## compare with NATS and Redis (needs redis-server on PATH)
	bin/bench -peer nats $(BENCH)
	bin/bench -peer redis $(BENCH)

bench-large: build build-bench ## compare with etcd at 10 million keys (needs 24 GiB of memory, 30 GiB of disk)
	GOMEMLIMIT=3GiB bin/bench -keys 10000000 -only '^(put|get|scan), 64$$' $(BENCH)

bench-planner: ## simulate the planner with 1,000 stores and 1,000,000 ranges (five minutes, 2 GiB of memory)
	go test ./placement/schedule -run TestLargeCluster -count=1 -v -timeout=1h -stores 1002 -ranges 1000000

.PHONY: bench-restore
RESTORE_MESSAGES ?= 1000000
bench-restore: ## compare a restore of RESTORE_MESSAGES=1000000 with their import, and show the command's memory
	go test ./chaos/proc -run TestRestoreRate -count=1 -v -timeout=1h -restore-messages $(RESTORE_MESSAGES)

REPAIR_MIB ?= 2048
bench-repair: ## measure the repair of REPAIR_MIB=2048 against a plain copy, and the clients' p99 meanwhile
	go test ./chaos/proc -run TestRepairRate -count=1 -v -timeout=1h -repair-mib $(REPAIR_MIB) $(BENCH)

.PHONY: bench-monitor
.PHONY: bench-backup
bench-backup: ## measure puts during a backup, an incremental run, and 2 GiB against 200 MiB (ten minutes, 12 GiB of disk)
	go test ./chaos/suite/backups -run TestCost -count=1 -v -timeout=2h -small-mib=200 -large-mib=2048 $(BENCH)

bench-monitor: ## measure what figures and phases add to a call, and what a poll of the figures costs
	go test ./kv/activity/monitor -run - -bench . -cpu 1

bench-restart: build build-bench ## check that a node with 8 GiB is ready in 3 s (needs 20 GiB of disk)
	bin/bench -restart 8 $(BENCH)

# The bench, etcd and NATS have modules of their own, which the product and its tests do not need.
build-bench:
	cd cmd/bench && go build -o ../../bin/bench .
	cd cmd/bench && go build -modfile=etcd.mod -o ../../bin/etcd go.etcd.io/etcd/server/v3
	cd cmd/bench && go build -modfile=nats.mod -o ../../bin/nats-server github.com/nats-io/nats-server/v2

load: build ## measure a running cluster (LOAD="bin/vipkv bench ...": another command)
	$(LOAD)

fuzz-short: ## run each fuzz test for FUZZ_TIME=10s
	@for p in $$(grep -rl --include='*_test.go' '^func Fuzz' . | xargs -n1 dirname | sort -u); do \
		for f in $$(grep -ohE '^func Fuzz[A-Za-z0-9_]+' $$p/*_test.go | cut -c6-); do \
			echo "$$p $$f"; go test $$p -run '^$$' -fuzz "^$$f\$$" -fuzztime $(FUZZ_TIME) || exit 1; \
		done; \
	done

lint: ## go vet, staticcheck, and the rules of this repository (cmd/internal/tidy)
	go vet ./...
	overlay=$$(go run ./chaos/mutants/overlay) && go vet -tags chaos -overlay "$$overlay" \
		$$(grep -rlE --include='*.go' '^//go:build.*chaos' . | xargs -n1 dirname | sort -u)
	go vet -tags integration $(INTEGRATION)
	$(TOOL) staticcheck -tags integration ./...
	go test ./cmd/internal/tidy ./chaos/mutants -count=1

lint-web: ## lint the scripts of the web pages, and check their JSDoc types (needs Node.js and npm)
	./tools/lint-web.sh

bench-console: ## measure the console's first page and its cost to the nodes, with 20,000 ranges and 10,000 tenants
	go test -tags integration ./chaos/suite/console -run TestCost -count=1 -v -timeout=1h -ranges=20000 $(BENCH)

.PHONY: lint-web bench-console

proto: openapi ## generate Go code from proto/**/*.proto (needs protoc, in Debian's protobuf-compiler)
	@mkdir -p bin
	go build -modfile=tools/go.mod -o bin/ google.golang.org/protobuf/cmd/protoc-gen-go google.golang.org/grpc/cmd/protoc-gen-go-grpc
	PATH=$(CURDIR)/bin:$$PATH protoc -I proto --go_out=. --go_opt=module=github.com/vipkv/vipkv --go-grpc_out=. --go-grpc_opt=module=github.com/vipkv/vipkv $(PROTOS)

.PHONY: openapi
openapi: ## generate docs/openapi.json from proto/vipkv/v1/*.proto (needs protoc)
	@mkdir -p bin
	./tools/openapi.sh >bin/openapi.json && mv bin/openapi.json docs/openapi.json

proto-check: ## check that the generated code matches the .proto files
	./tools/proto-check.sh

upgrade: ## upgrade three nodes of the first release to this build, under load (needs the git history)
	go test ./chaos/suite/upgrade -count=1 -v -timeout=20m

test-deploy: ## check the image, compose file, manifests and units in deploy/ (docs/deploy/containers.md lists the programs that it needs)
	go test -tags deploy ./cmd/internal/deploy -count=1 -v -timeout=20m

migration: ## migrate three nodes of commit bea3461 to this build (needs the git history)
	go test ./chaos/suite/upgrade -run TestMigration -count=1 -v -timeout=20m -migration

api-check: ## check that Go programs written for the first release still compile (needs the git history)
	./tools/api-check.sh

sample: ## save a small cluster in this build's format, which make test opens from then on (COMMIT=C: in that commit's)
	./tools/sample.sh $(COMMIT)

govulncheck: ## look for known vulnerabilities in dependencies (needs vuln.go.dev)
	go run golang.org/x/vuln/cmd/govulncheck@latest ./...

clean: ## remove bin/ and cached test results (the data in DATA stays)
	rm -rf bin
	go clean -testcache

.PHONY: help bench-watch build dist run test test-quick test-all test-integration unit long race race-heavy sim mutants mutants-full nullcipher no-faults processes machines chaos chaos-short chaos-hour \
	failover neighbour way costs cpu chaos-smoke bubble bubble-day soak soak-short sales-day accept bench bench-all bench-contention bench-growth bench-saturated \
	bench-others bench-large bench-restart build-bench load fuzz-short lint proto proto-check govulncheck clean \
	image test-deploy migration upgrade api-check sample density
