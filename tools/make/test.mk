# Stages of make test and make test-all, and other checks.
TEST_TIMEOUT ?= 30m
# These packages take minutes with the race detector. make race runs only the tests in RACE_SAMPLE with it.
HEAVY := ./kv/node ./raftstore ./raftstore/engine/...
RACE_SAMPLE := ^Test(ThreeNodes|SnapshotIsolation|WatchKeysThroughSplitsAndRestarts|OneClientForManyTenants|SplitUnderFire|LossyNetwork)$$
# The other packages in which goroutines meet. The PURE packages have none: the race detector would only make them slow.
RACE = $(shell go list ./kv/... ./raftstore/transport ./txn ./txn/fair ./txn/traffic ./placement ./placement/tso ./encryption \
	./proto/authz ./proto/dial ./proto/pipe ./chaos/workload/load | grep -v '/kv/node$$')
# These have a target of their own.
APART := /chaos/(proc|bubble|live|host/(netns|disk|limits|sandbox)|suite/upgrade)$$
# These tests of kv/node and kv/gateway move much data, which is slow with the race detector. make test-all runs them.
LARGE := TestLargestTransaction|TestFanOut|TestUnreadPipesDoNotLock|TestTinyFrames|TestIdlePipesHoldNo|TestUnreadAnswersHoldNo
INTEGRATION = $(shell grep -rlE --include='*.go' '^//go:build.*integration' . | xargs -n1 dirname | sort -u)
FUZZ_TIME ?= 10s

test-quick: ## the quick stages of test-all, which CI runs too
	@$(STAGE) nullcipher $(MAKE) nullcipher
	@$(STAGE) no-faults $(MAKE) no-faults
	@$(STAGE) costs $(MAKE) costs

test-integration: ## tests with real MinIO, Vault, Chromium and Prometheus, which must be on PATH (docs/internals/testing.md)
	go test -tags integration -run '^TestIntegration' -count=1 -p 1 -vet=off -timeout=15m $(INTEGRATION)

unit: ## the tests of all packages that have no other target
	go test -tags assertions -short -skip '$(LARGE)' -p 3 -parallel 8 -vet=off -timeout $(TEST_TIMEOUT) $(HEAVY) \
		$(shell go list ./... | grep -vE '$(APART)')

long: ## the packages whose tests -short skips or shortens, in full
	go test -tags assertions -vet=off -timeout $(TEST_TIMEOUT) \
		$$(grep -rlF --include='*_test.go' 'testing.Short()' . | xargs -n1 dirname | sort -u | grep -vE '$(APART)')

race: ## the tests of packages with goroutines, with the race detector
	$(RACED) -short -skip '$(LARGE)' -p 3 -vet=off -timeout $(TEST_TIMEOUT) $(RACE)
	$(RACED) -short -run '$(RACE_SAMPLE)' -vet=off -timeout $(TEST_TIMEOUT) ./kv/node ./raftstore

race-heavy: ## all tests of nodes, the raftstore and the engine, with the race detector
	$(RACED) -short -skip '$(LARGE)' -p 3 -vet=off -timeout $(TEST_TIMEOUT) $(HEAVY)

nullcipher: ## check that the search for plaintext finds it in a build that does not encrypt
	go test -tags nullcipher ./encryption ./kv/node -run 'Null|Canar' -count=1

no-faults: build ## check that the release binary has no code that injects faults
	go build -tags chaos -o bin/vipkv-chaos ./cmd/vipkv
	go tool nm bin/vipkv-chaos | grep vipkv/proto/fault >/dev/null
	! go tool nm bin/vipkv | grep vipkv/proto/fault

costs: ## compare what each operation costs (round trips, log entries, syncs, messages, rows, seeks, allocations) with the allowed figures (WRITE=1 sets them)
	$(if $(WRITE),VIPKV_WRITE_COSTS=1) go test ./chaos/bubble -run TestCosts -count=1 -v

way: ## print the files and functions that a Put executes
	./tools/way.sh

fuzz-short: ## run each fuzz test for FUZZ_TIME=10s
	@for p in $$(grep -rl --include='*_test.go' '^func Fuzz' . | xargs -n1 dirname | sort -u); do \
		for f in $$(grep -ohE '^func Fuzz[A-Za-z0-9_]+' $$p/*_test.go | cut -c6-); do \
			echo "$$p $$f"; go test $$p -run '^$$' -fuzz "^$$f\$$" -fuzztime $(FUZZ_TIME) || exit 1; \
		done; \
	done

lint-web: ## lint the scripts of the web pages, and check their JSDoc types (needs Node.js and npm)
	./tools/lint-web.sh

proto-check: ## check that the generated code matches the .proto files
	./tools/proto-check.sh

test-deploy: ## run the image, Compose, the chart and the manifests in real containers, as root (docs/internals/development.md lists the programs that it needs)
	go test -tags deploy ./cmd/internal/deploy -count=1 -v -vet=off -timeout=60m

lint-chart: ## lint and render the Helm chart (needs helm)
	go test -tags deploy ./cmd/internal/deploy -run '^TestRender' -count=1

.PHONY: test-quick test-integration unit long race race-heavy nullcipher no-faults costs way fuzz-short lint-web \
	proto-check test-deploy lint-chart
