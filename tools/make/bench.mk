# Benchmarks. Run them with nothing else on the machine.
#
# make bench CASE=NAME runs the rule bench/NAME, and BENCH adds flags. To add a case, add a rule. To publish it, let it write a
# measure.Report, list it in PUBLISHED, and give one of the publishedPages in cmd/bench a block of its name.
BENCH ?=
BASE ?= HEAD~1
LOAD ?= bin/vipkv bench put --callers 1,64,256

PUBLISHED := scale ranges conversations thread plain chat chat-delays overload isolation standby history operations bulk
RESULTS := $(CURDIR)/bin/results
# save is the flag $(1) with the file for a case's report. A run with flags of its own saves none.
save = $(if $(BENCH),,$(shell mkdir -p $(RESULTS))$(1)=$(RESULTS)/$(@F).json)
# bench-test runs the test $(2) of the package $(1).
bench-test = go test $(1) -run '^$(2)$$' -count=1 -v -timeout=3h

bench/list:
	@sed -nE 's|^bench/([a-z-]+):.*## |\1\t|p' $(MAKEFILE_LIST) | expand -t 16
bench/%:
	@echo 'there is no case "$*": make bench CASE=list prints them' >&2; exit 2
bench/publish: bench-program ## rewrite the performance page and the README from bin/results (BENCH=-partial: some may be missing)
	bin/bench -publish $(RESULTS) $(BENCH)

CHAT = bin/bench -chat -messages '$(MESSAGES)' -keep '$(KEEP)'
bench/chat: build build-bench ## a chat workload against PostgreSQL, with 1 to 1,024 callers (70 minutes; MESSAGES=FILE: its texts; KEEP=DIR: keep the loaded data)
	$(CHAT) $(call save,-json) $(BENCH)
SMALL_CHAT = $(CHAT) -tenants 120 -conversations 20000
bench/chat-costs: build bench-program ## the CPU time, memory, allocations and compactions of a smaller chat against another build's (eight minutes; OTHER=/path/of/vipkv)
	$(SMALL_CHAT) -only mix -vipkv-base '$(or $(OTHER),$(error give OTHER=/path/of/another/vipkv))' $(BENCH)
bench/chat-delays: build bench-program ## the smaller chat against PostgreSQL, with 0.2 ms more for a round trip and 0.5 ms for a sync, as root (25 minutes)
	$(SMALL_CHAT) -delays $(call save,-json) $(BENCH)
bench/chat-calm: build bench-program ## the smaller chat with 1, 4, 16 and 64 callers against another build (three minutes; OTHER=/path/of/vipkv; KEEP=DIR; BENCH=-delays)
	$(SMALL_CHAT) -only '^curve-(1|4|16|64)$$' -subkey-age 0 -warm-up 6s -windows 4 -window 4s \
		-vipkv-base '$(or $(OTHER),$(error give OTHER=/path/of/another/vipkv))' $(BENCH)
bench/chat-age: build bench-program ## inboxes and pages of a year's messages against new ones (seven minutes; BENCH=-subkey-age=1h: as 0.6.0 wrote them)
	$(SMALL_CHAT) -only 'previews|older' -systems vipkv,vipkv-new $(BENCH)
bench/plain: build build-bench ## single operations against an etcd without TLS and authentication (20 minutes)
	bin/bench -peer etcd-plain -only '^(put|get|scan|transfer), (64|256)$$' -windows 6 -window 10s $(call save,-json) $(BENCH)
bench/etcd: build build-bench ## the same with both (BENCH=-all: more cells; BENCH=-help: all flags)
	bin/bench $(BENCH)
bench/large: build build-bench ## 10 million keys against etcd (needs 24 GiB of memory, 30 GiB of disk)
	GOMEMLIMIT=3GiB bin/bench -keys 10000000 -only '^(put|get|scan), 64$$' $(BENCH)

bench/ranges: ## 64 ranges against one
bench/keys: ## 2,000,000 keys against 20,000
bench/idle: ## the processor time and memory of idle nodes
bench/conversations: ## sends against appends and annotations; pages and inboxes (three minutes)
bench/online: ## delivery, sends, memory and a node's kill with 50,000 users online (six minutes)
$(addprefix bench/,ranges keys idle conversations online): build bench-program
	bin/bench -single $(@F) $(call save,-json) $(BENCH)
bench/growth: build bench-program ## 10,000 ranges against one, and 20,000 idle ranges (ten minutes)
	bin/bench -ranges 10000 -only '^(put|get), 64$$' $(BENCH)
bench/saturated: build bench-program ## that 1,000 ranges on busy processors cause no elections (half an hour)
	bin/bench -ranges 1000 -saturate 30m -all -only '^50/50, 256$$' $(BENCH)
bench/restart: build bench-program ## that a node with 8 GiB is ready in 3 s (needs 20 GiB of disk)
	bin/bench -restart 8 $(BENCH)
bench/contention: build ## 256 callers on one key, and on ten accounts (two minutes)
	./tools/contention.sh $(BENCH)

bench/overload: build ## 1.3 times and twice the capacity, as root (35 minutes; BENCH="-rows=REGEXP -runs=1")
	$(call bench-test,./chaos/suite/overload,TestOverload) -binary=$(CURDIR)/bin/vipkv -runs=3 $(call save,-report) $(BENCH)
ISOLATION = $(call bench-test,./chaos/suite/isolation,TestIsolation) -vipkv=$(CURDIR)/bin/vipkv
bench/isolation: build ## ordinary traffic, and quiet tenants beside loud ones, on Linux (two hours; BENCH="-rows=REGEXP -duration=20s -base=/path/of/another/vipkv")
	$(ISOLATION) $(call save,-report) $(BENCH)
bench/crowd: build ## a short run of its rows with 12 and 50 loud tenants (two minutes)
	$(ISOLATION) -rows='^puts-(12|50)$$' -duration=10s -runs=1 $(BENCH)
bench/standby: build ## a standby's lag, catch-up, switch, promotion, processor time and memory (five minutes; BENCH=-rows=REGEXP)
	$(call bench-test,./chaos/suite/twosites,TestBench) -vipkv=$(CURDIR)/bin/vipkv $(call save,-report) $(BENCH)
bench/scale: $(if $(BENCH),,build) ## what calls cost on 3, 12 and 24 nodes, over 1,000 ranges, on 32 CPUs and between regions, in virtual time (four minutes; BENCH=-rows=REGEXP)
	$(call bench-test,./chaos/suite/scale,TestScale) -rows=. -vipkv=$(CURDIR)/bin/vipkv $(call save,-report) $(BENCH)
SIZE = -vipkv=$(CURDIR)/bin/vipkv -messages='$(abspath $(MESSAGES))' -keep='$(abspath $(KEEP))' $(call save,-report) $(BENCH)
bench/history: build ## one node with 1 and 10 million messages and a small cache (six minutes, and twelve to load; MESSAGES, KEEP; BENCH="-rows=REGEXP -sizes=N,N")
	$(call bench-test,./chaos/suite/size,TestHistory) $(SIZE)
bench/thread: build ## opens a thread of 20 replies among 100,000 later messages, with a warm and a cold disk (one minute; MESSAGES)
	$(call bench-test,./chaos/suite/size,TestThread) $(SIZE)
bench/operations: build ## backup, repair and restore of three nodes with 10 GiB in 1 GiB of memory, as root (50 minutes; 40 GiB and a tenth of the disk free; MESSAGES, KEEP; BENCH=-node-mib=N)
	$(call bench-test,./chaos/suite/size,TestOperations) $(SIZE)
bench/density: ## 100,000 idle tenants, and 200 and 20,000 active ones against one (three minutes)
	$(call bench-test,./chaos/proc,TestDensity) -tenants=100000 $(BENCH)
bench/planner: ## the planner with 1,000 simulated stores and 1,000,000 ranges (five minutes, 2 GiB of memory)
	$(call bench-test,./placement/schedule,TestLargeCluster) -stores=1002 -ranges=1000000 $(BENCH)
bench/bulk: build bench-program ## import, full backup and restore beside PostgreSQL, on capped and distant nodes, and beside a chat, as root (50 minutes, and 20 for OTHER; 35 GB of disk; MESSAGES; OTHER=/path/of/vipkv; BENCH=-rows=A,B)
	bin/bench -bulk 500000 -messages '$(MESSAGES)' -vipkv-base '$(OTHER)' $(call save,-json) $(BENCH)
bench/restore-all: ## restore --all of 1,000 small tenants (needs minio)
	$(call bench-test,-tags integration ./chaos/suite/backups,TestRestoreAllTime) -tenants=1000 $(BENCH)
bench/scrub: ## gets beside a scrub against gets after it (four minutes)
	$(call bench-test,./chaos/suite/scrub,TestGetsBesideAScrub) -rounds=3 $(BENCH)
bench/console: ## the console's first page and its cost, with 20,000 ranges and 10,000 tenants
	$(call bench-test,-tags integration ./chaos/suite/console,TestCost) -ranges=20000 $(BENCH)
bench/browser: ## the data browser's pages for a large and a small tenant (a minute)
	$(call bench-test,-tags integration ./chaos/suite/console,TestBrowserCost) -keys=1000000 -streams=100000 $(BENCH)
bench/monitor: ## what figures and phases add to a call, and what a poll of the figures costs
	go test ./kv/activity/monitor -run - -bench . -cpu 1 $(BENCH)
bench/clients: build ## the SDKs' gets against those of stock gRPC (two minutes; ROUND_SECONDS=3)
	./tools/clients/run.sh bench $(CLIENTS)

# The bench and etcd have modules of their own, which the product and its tests do not need.
bench-program:
	cd cmd/bench && go build -o ../../bin/bench .
build-bench: bench-program
	cd cmd/bench && go build -modfile=etcd.mod -o ../../bin/etcd go.etcd.io/etcd/server/v3

cpu: ## compare the processor time of a put and a get with that of an earlier commit (BASE=HEAD~1), in two minutes
	./tools/cpu.sh $(BASE)

load: build ## measure a running cluster (LOAD="bin/vipkv bench ...": another command)
	$(LOAD)

.PHONY: bench-program build-bench cpu load
