# Runs of the chaos harness: the simulator, real nodes in virtual time, and real processes under faults.
SEEDS ?= 200
comma := ,
HOURS ?= 1
MINUTES ?= 30
ACCEPT ?= go test ./chaos/proc -run Accept -count=1 -v -timeout=60m -rounds=10 -trials=9 -data=$(MESSAGES)
CHAOS ?= go test ./chaos/machine -run 'TestChaos|TestPowerLoss' -count=1 -v -timeout=60m
FAILOVER ?= go test ./chaos/suite/failover -run TestFailover -count=1 -v -timeout=120m
TRIALS ?= 9
SMOKE ?= $(ASSERTED) ./chaos/proc -run Smoke -count=1 -v -timeout=10m

sim: ## simulate a cluster with SEEDS=200 different seeds, from SEED=1 on
	./tools/sim.sh $(SEEDS) $(VIPKV_SEED)

sim-short: ## the same with 50 seeds, and with those that once found a fault
	./tools/sim.sh 50
	cd chaos/sim && ../../bin/sim.test -test.run '^TestSeedsThatFoundFaults$$'

sim-timed: ## the same for MINUTES=30, with the seeds from FROM=1 on
	./tools/sim.sh 1000000 $(or $(FROM),1) -minutes=$(MINUTES)

mutants: ## check that the simulator finds deliberate bugs
	./tools/mutants-once.sh

mutants-full: ## the same with 20 runs for each bug (MUTANTS=A,B: only these); writes docs/internals/mutants.md (15 min)
	./tools/mutants.sh 20 300 $(MUTANTS)

processes: ## tests with real processes: faults, bad input, a short acceptance run, vipkv chaos run
	$(TEST) ./chaos/proc $(call sliced,chaos/proc) -count=1 -timeout=30m
	$(TEST) ./chaos/live $(call sliced,chaos/live) -count=1 -timeout=10m

machines: ## tests of the network namespaces and disks that make chaos uses (as root; CHAOS_REQUIRE=1: skip none)
	$(TEST) ./chaos/host/sandbox ./chaos/host/netns ./chaos/host/disk ./chaos/host/limits ./chaos/suite/logdisk -count=1 -timeout=10m

chaos-smoke: ## kill and pause real processes for a minute
	$(SMOKE)

chaos-short: ## each fault of networks and disks once, on real processes, as root (7 min)
	$(CHAOS) -rounds=1 -hold=6s

chaos: ## faults of networks and disks for 25 minutes, on real processes, as root
	$(CHAOS) -rounds=2 -hold=15s

chaos-hour: ## kills, pauses, network cuts and moves of leaders for an hour, on real processes, as root
	$(CHAOS) -timeout=2h -rounds=15 -hold=30s -faults=kill,pause,isolate,cut-send,cut-pair,move-leaders

chaos-standby: build ## switch between two sites under load and kills, then lose one, on real processes (SWITCHES=20)
	go test ./chaos/suite/twosites -run TestSwitches -count=1 -v -timeout=60m -vipkv=$(CURDIR)/bin/vipkv -switches=$(or $(SWITCHES),20)

standby-manual: build ## follow the manual on two sites, from the latest release to a rejoin (needs the git history)
	rm -rf bin/.release && ./tools/checkout.sh bin/.release && go build -C bin/.release -buildvcs=false -o ../vipkv-release ./cmd/vipkv
	rm -rf bin/.release
	go test ./chaos/suite/twosites -run TestManual -count=1 -v -timeout=20m -vipkv=$(CURDIR)/bin/vipkv -former=$(CURDIR)/bin/vipkv-release

herd: build ## disturb a thousand clients on nodes with a quarter of a core, as root (20 min; ROWS=REGEXP,REGEXP)
	go test ./chaos/suite/herd -count=1 -v -timeout=90m -binary=$(CURDIR)/bin/vipkv -clients=1000 -rows='$(subst $(comma),|,$(value ROWS))'

overload-http: build ## check that HTTP clients are served again after an overload, as root
	go test ./chaos/suite/overload -run '^TestOverload$$' -count=1 -v -timeout=20m -binary=$(CURDIR)/bin/vipkv -runs=1 -rows=^HTTP -failed-max=0.01

size-small: build ## the benchmarks history and operations with little data, for their checks, as root
	go test ./chaos/suite/size -count=1 -v -timeout=20m -vipkv=$(CURDIR)/bin/vipkv -window=2s \
		-sizes=30000 -conversations=500 -sample=5000 -cache=1MiB -node-mib=20 -memory-mib=512 -small=10000 -rate=5

bubble: ## real nodes in virtual time, with the race detector: power losses, network cuts, wrong clocks, copied directories
	$(RACED) -p 1 $(BUBBLES) $(call sliced,$(BUBBLES)) -count=1 -timeout=60m

bubble-plain: ## the same without the race detector, and without the tests of make contention and make costs
	$(TEST) -p 1 $(BUBBLES) -skip '^Test(Contended|BatchJobs|Costs)' -count=1 -timeout=60m

pairs: ## its tests of paired clusters, without the race detector
	$(TEST) ./chaos/suite/standby/pairs -short -run '^TestPair' -count=1 -timeout=60m

# The tests in virtual time take all CPUs. These use real time and mostly wait, so they run afterwards, and many at once.
STALLS_REAL := ^Test(CrowdedLockIsNoStall|EachLockStaysHeld|Log|OverloadAndPausesAreNoStall|StuckLockIsNotCrowded|TraceCollector|Vault)$$
stalls: ## one thing at a time hangs, is slow or fills up, and calls that do not need it must not notice
	$(TEST) ./proto/dial -run 'NameService' -count=1
	$(TEST) ./chaos/suite/stalls -skip '$(STALLS_REAL)' -count=1 -timeout=30m
	$(TEST) ./chaos/suite/stalls -run '$(STALLS_REAL)' -parallel 6 -count=1 -timeout=60m

contention: ## its tests of contended keys and of batch jobs, which are too slow for the race detector
	$(TEST) ./chaos/bubble -run '^Test(Contended|BatchJobs)' -count=1 -timeout=3h

bubble-day: ## an idle cluster for a day of virtual time
	VIPKV_BUBBLE_IDLE=24h go test ./chaos/bubble -run TestIdle -count=1 -v -timeout=30m

lifecycle: ## judge random sequences of data calls and operator actions by a model, for MINUTES=30 (SEED=7: replay one)
	go test ./chaos/suite/lifecycle -run TestSequences -count=1 -v -timeout=0 -logs=$(CURDIR)/bin/lifecycle \
		$(if $(SEED),-seed=$(SEED),-minutes=$(MINUTES) $(if $(FROM),-from=$(FROM)))

lifecycle-fixed: ## the first 40 sequences, and those that once found a fault
	go test ./chaos/suite/lifecycle -run TestSequences -count=1 -v -timeout=0 -logs=$(CURDIR)/bin/lifecycle -fixed=40

lifecycle-mutants: ## check that those sequences find deliberate bugs
	go test -tags chaos -overlay "$$(go run ./chaos/mutants/overlay)" ./chaos/suite/lifecycle -run TestMutants -count=1 -v -timeout=60m

soak-short: ## make soak for two minutes
	$(TEST) ./chaos/suite/soak -count=1 -timeout=10m -hours=0.034

soak: ## load and faults for HOURS=1: the memory of the nodes must not grow
	go test ./chaos/suite/soak -count=1 -v -timeout=0 -hours=$(HOURS)

accept: ## the long acceptance run with real processes and kills (MESSAGES=FILE: a file to import)
	$(ACCEPT)

failover: ## measure how long writes wait after each fault, as root (TRIALS=9; WRITE=1 updates docs/reference/failover.md)
	$(FAILOVER) -trials=$(TRIALS) $(if $(WRITE),-doc=$(CURDIR)/docs/reference/failover.md)

sales-day: ## play a sales day on real processes; the report is in bin/sales-day (DAY=-peak=500: flags, see docs/internals/benchmarks.md)
	go test ./chaos/suite/salesday -count=1 -v -timeout=30m -out=$(CURDIR)/bin/sales-day $(DAY)

.PHONY: sim sim-short sim-timed pairs stalls contention mutants mutants-full processes machines chaos-smoke chaos-short chaos chaos-hour bubble bubble-day soak-short \
	chaos-standby standby-manual herd overload-http size-small bubble-plain lifecycle lifecycle-fixed lifecycle-mutants soak accept failover sales-day
