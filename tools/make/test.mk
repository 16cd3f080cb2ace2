# Stages of the gate (cmd/internal/gate/stages.go), and other checks.
TEST_TIMEOUT ?= 30m
# packages lists the packages of this module in which a Go file has a line that matches $(1).
packages = $(filter-out ./cmd/bench%,$(sort $(patsubst %/,./%,$(dir \
	$(shell grep -rlE --include='*.go' '$(1)' chaos cmd encryption kv placement proto raftstore txn)))))
TESTED = $(call packages,^func (Test|Fuzz|Example))
# These packages take minutes with the race detector. make race runs only the tests in RACE_SAMPLE with it.
HEAVY := ./kv/node ./raftstore ./raftstore/engine/...
RACE_SAMPLE := ^Test(ThreeNodes|SnapshotIsolation|WatchKeysThroughSplitsAndRestarts|OneClientForManyTenants|SplitUnderFire|LossyNetwork)$$
# The other packages in which goroutines meet. The PURE packages have none: the race detector would only make them slow.
RACE = $(filter-out ./kv/node ./kv/backup/% ./kv/operate/%,$(filter ./kv/%,$(TESTED))) ./raftstore/transport ./txn ./txn/turn ./txn/fair ./txn/traffic \
	./placement ./placement/tso ./encryption ./proto/authz ./proto/dial ./proto/pipe ./chaos/workload/load
# These run each test in a bubble of its own.
BUBBLES := ./chaos/bubble ./chaos/suite/standby/pairs ./chaos/suite/backups/virtual
# These have a target of their own.
APART := ./cmd/internal/tidy ./cmd/internal/gate ./proto/fault $(BUBBLES) $(addprefix ./chaos/,proc live mutants host/% \
	$(addprefix suite/,upgrade balancer chat console curl custody herd isolation logdisk monitoring overload rates scale scrub size stalls twosites))
# With -short, these skip all their tests.
ONLY_LONG := ./chaos/suite/backups ./chaos/suite/streams
# make test leaves these to CI, for their CPU time.
HARNESS = $(filter-out $(APART) $(ONLY_LONG) ./cmd/internal/cli%, \
	$(filter ./chaos/% ./placement/schedule ./txn/fair% ./kv/operate/% ./cmd/internal/% ./cmd/chat \
		./kv/activity/% ./kv/backup% ./kv/standby/% ./raftstore/engine%,$(TESTED)))
# These tests of kv/node and kv/gateway move much data, which is slow with the race detector. make race-heavy runs them.
LARGE := TestLargestTransaction|TestFanOut|TestUnreadPipesDoNotLock|TestTinyFrames|TestIdlePipesHoldNo|TestUnreadAnswersHoldNo
# These are slow only with the race detector. make harness runs them without it, and make race-heavy with it.
SLOW_RACED := TestADayOfBackupsAddsFewRecords|TestASearchSendsOnlyWhatItFinds|TestBacklogOnANarrowLinkDelaysNoOther
INTEGRATION = $(call packages,^//go:build.*integration)
FUZZ_TIME ?= 10s
# With SLICE=2/8, slice keeps the second of every eight words of $(1), and sliced selects those tests of the packages $(1).
slice = $(shell printf '%s\n' $(1) | awk -v s=$(or $(SLICE),1/1) 'BEGIN { split(s, p, "/") } NR % p[2] == p[1] % p[2]')
sliced = $(if $(SLICE),-run '^($(shell echo $(call slice,$(shell grep -ohE '^func (Test|Fuzz|Example)\w*' $(addsuffix /*_test.go,$(1)) | cut -c6-)) | tr ' ' '|'))$$')

test-integration: ## tests with real MinIO, Vault, Chromium and Prometheus, which must be on PATH (docs/internals/testing.md)
	$(TEST) -tags integration -run '^TestIntegration' -count=1 -p 1 -timeout=15m $(INTEGRATION)

unit: ## the short tests of the product's packages, except those of make harness
	$(ASSERTED) -short -skip '$(LARGE)' -p 3 -parallel 8 -timeout $(TEST_TIMEOUT) ./kv/node ./raftstore \
		$(filter-out $(APART) $(ONLY_LONG) $(HARNESS),$(TESTED))

harness: ## the short tests of chaos (simulator, lifecycle, samples of releases), and of the schedulers, the engine, backups, standbys, monitoring and the operators' tools
	$(ASSERTED) -short -p 3 -parallel 8 -timeout $(TEST_TIMEOUT) $(HARNESS)

long: ## the packages whose tests -short skips or shortens, in full
	$(ASSERTED) -timeout $(TEST_TIMEOUT) $(filter-out $(APART),$(call packages,testing\.Short)) ./encryption/authority

guides: ## paste the manual's examples into a shell, and compare what they print (needs jq and curl)
	$(ASSERTED) ./cmd/vipkv -run '^TestGuides$$' -count=1 -timeout $(TEST_TIMEOUT)

test-bench: ## vet and test cmd/bench, which has a module of its own
	go vet -C cmd/bench ./...
	go test -C cmd/bench $(TEST_FLAGS) ./...

random-steps: ## more seeds for the replica's random steps
	$(ASSERTED) ./raftstore/replica -run 'TestRandomSteps$$' -timeout=3h -from=121 -seeds=600

properties: ## the short tests of the packages with property tests (SEED=7: other random inputs)
	$(ASSERTED) -short -skip '$(LARGE)' -timeout $(TEST_TIMEOUT) $(call packages,"pgregory.net/rapid"$$) ./chaos/suite/standby

race-build: ## only compile for make race, which CI does while other stages wait
	CGO_ENABLED=1 go list -race -tags pebblegozstd -test -export $(RACE) ./kv/node ./raftstore >/dev/null

race: ## the tests of packages with goroutines, with the race detector
	$(RACED) -short -skip '$(LARGE)|$(SLOW_RACED)' -p 3 -timeout $(TEST_TIMEOUT) $(RACE)
	$(RACED) -short -run '$(RACE_SAMPLE)' -timeout $(TEST_TIMEOUT) ./kv/node ./raftstore

race-heavy: ## all tests of nodes, stores, the coordinator, backups and operators' tools, with the race detector
	$(RACED) -short -skip '$(LARGE)' -p 3 -timeout $(TEST_TIMEOUT) $(HEAVY) ./txn/coordinator ./kv/backup/... ./kv/operate/...
	$(RACED) -short -run '$(LARGE)|$(SLOW_RACED)' -timeout $(TEST_TIMEOUT) ./kv/node ./kv/gateway ./kv/activity/audit ./kv/standby/follow

nullcipher: ## check that the search for plaintext finds it in a build that does not encrypt
	$(TEST) -tags nullcipher ./encryption ./kv/node -run 'Null|Canar' -count=1

no-faults: build ## check that the release binary has no code that injects faults
	go build -tags chaos -o bin/vipkv-chaos ./cmd/vipkv
	go tool nm bin/vipkv-chaos | grep vipkv/proto/fault >/dev/null
	! go tool nm bin/vipkv | grep vipkv/proto/fault
	$(TEST) ./proto/fault
	$(TEST) -tags chaos ./proto/fault

costs: ## compare what each operation costs (round trips, log entries, syncs, messages, rows, seeks, allocations, bytes) with the allowed figures (WRITE=1 sets them)
	$(if $(WRITE),VIPKV_WRITE_COSTS=1) go test ./chaos/bubble ./kv/backup/archive -run TestCosts -count=1 -v -timeout=60m

scale-small: ## the benchmark scale with few nodes and little load, for its checks
	$(TEST) ./chaos/suite/scale -count=1 -v -timeout=20m -rows=. -small

way: ## print the files and functions that a Put executes
	./tools/way.sh

# By default, the fuzzer may spend a whole short run on shrinking one input that has only added coverage.
fuzz-short: ## run each fuzz test for FUZZ_TIME=10s
	@for p in $(call slice,$(call packages,^func Fuzz)); do \
		for f in $$(grep -ohE '^func Fuzz[A-Za-z0-9_]+' $$p/*_test.go | cut -c6-); do \
			echo "$$p $$f"; go test $$p -run '^$$' -fuzz "^$$f\$$" -fuzztime $(FUZZ_TIME) -fuzzminimizetime 1s || exit 1; \
		done; \
	done

lint-web: ## lint the scripts of the web pages, and check their JSDoc types (needs Node.js and npm)
	./tools/lint-web.sh

proto-check: ## check that the generated code matches the .proto files
	./tools/proto-check.sh

test-deploy: ## run the image, Compose, the chart and the manifests in real containers, as root (docs/internals/development.md lists the programs that it needs)
	go test -tags deploy ./cmd/internal/deploy -count=1 -v -timeout=60m

lint-chart: ## lint and render the Helm chart (needs helm)
	go test -tags deploy ./cmd/internal/deploy -run '^TestRender' -count=1

.PHONY: harness guides test-bench random-steps properties test-integration unit long race-build race race-heavy nullcipher no-faults costs scale-small way fuzz-short lint-web \
	proto-check test-deploy lint-chart
