# Benchmarks. Run them with nothing else on the machine.
BENCH ?=
BASE ?= HEAD~1
LOAD ?= bin/vipkv bench put --callers 1,64,256

RESULTS := bin/results
bench-report:
	rm -rf $(RESULTS) && mkdir -p $(RESULTS)
	$(MAKE) bench-single CASE=scale BENCH='-json $(RESULTS)/scale.json'
	$(MAKE) bench-single CASE=ranges BENCH='-json $(RESULTS)/ranges.json'
	$(MAKE) bench-single CASE=conversations BENCH='-json $(RESULTS)/conversations.json'
	$(MAKE) bench-plain BENCH='-json $(RESULTS)/plain.json'
	$(MAKE) bench-chat BENCH='-json $(RESULTS)/chat.json'
	bin/bench -publish $(RESULTS)

bench-chat: build build-bench ## compare a chat workload with etcd, NATS and PostgreSQL (an hour; MESSAGES=FILE: its texts; KEEP=DIR: keep the loaded data)
	bin/bench -chat -messages '$(MESSAGES)' -keep '$(KEEP)' $(BENCH)

bench-plain: build build-bench ## compare with an etcd without TLS and authentication (six minutes)
	bin/bench -peer etcd-plain -only '^(put|get|scan|transfer), (64|256)$$' $(BENCH)

CASE ?= ranges
bench-single: build build-bench ## measure VIPKV alone: CASE=ranges (64 against one), keys (2,000,000 against 20,000), scale (six nodes against three) or idle
	bin/bench -single $(CASE) $(BENCH)

bench-conversations: build ## compare sends with appends and annotations, a split tenant with a whole one, pages, and inboxes (three minutes)
	cd cmd/bench && go build -o ../../bin/bench .
	bin/bench -single conversations $(BENCH)

bench-online: build ## measure delivery, sends, memory and a node's kill with 50,000 users online (six minutes)
	cd cmd/bench && go build -o ../../bin/bench .
	bin/bench -single online $(BENCH)

bench-watch: build build-bench ## compare watches with those of etcd (three minutes)
	bin/bench -watches -keys 10000 $(BENCH)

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

RESTORE_MESSAGES ?= 1000000
bench-restore: ## compare a restore of RESTORE_MESSAGES=1000000 with their import, and show the command's memory
	go test ./chaos/proc -run TestRestoreRate -count=1 -v -timeout=1h -restore-messages $(RESTORE_MESSAGES)

REPAIR_MIB ?= 2048
bench-repair: ## measure the repair of REPAIR_MIB=2048 against a plain copy, and the clients' p99 meanwhile
	go test ./chaos/proc -run TestRepairRate -count=1 -v -timeout=1h -repair-mib $(REPAIR_MIB) $(BENCH)

bench-backup: ## measure puts during a backup, an incremental run, and 2 GiB against 200 MiB (ten minutes, 12 GiB of disk)
	go test ./chaos/suite/backups -run TestCost -count=1 -v -timeout=2h -small-mib=200 -large-mib=2048 $(BENCH)

bench-restore-all: ## measure restore --all of 1,000 small tenants from MinIO, with and without 20 ms for each request (needs minio)
	go test -tags integration ./chaos/suite/backups -run TestRestoreAllTime -count=1 -v -timeout=1h -tenants=1000 $(BENCH)

bench-backup-memory: ## measure the memory of run, list, prune and restore with 10,000 tenants, at 10 and 100 runs (five minutes)
	go test ./chaos/suite/backups -run TestMemory -count=1 -v -timeout=1h -tenants=10000 $(BENCH)

bench-standby: build ## measure a standby's lag, catch-up, switch, promotion, processor time and memory (five minutes; ROWS=REGEXP)
	go test ./chaos/suite/twosites -run TestBench -count=1 -v -timeout=1h -vipkv=$(CURDIR)/bin/vipkv -rows='$(value ROWS)' $(BENCH)

bench-monitor: ## measure what figures and phases add to a call, and what a poll of the figures costs
	go test ./kv/activity/monitor -run - -bench . -cpu 1

bench-scrub: ## compare gets beside a scrub with gets after it (four minutes)
	go test ./chaos/suite/scrub -count=1 -v -rounds=3

bench-restart: build build-bench ## check that a node with 8 GiB is ready in 3 s (needs 20 GiB of disk)
	bin/bench -restart 8 $(BENCH)

bench-console: ## measure the console's first page and its cost to the nodes, with 20,000 ranges and 10,000 tenants
	go test -tags integration ./chaos/suite/console -run TestCost -count=1 -v -timeout=1h -ranges=20000 $(BENCH)

bench-browser: ## compare the data browser's pages at 1,000,000 keys and 100,000 streams with those at 1,000 (a minute)
	go test -tags integration ./chaos/suite/console -run TestBrowserCost -count=1 -v -timeout=1h -keys=1000000 -streams=100000 $(BENCH)

# The bench, etcd and NATS have modules of their own, which the product and its tests do not need.
build-bench:
	cd cmd/bench && go build -o ../../bin/bench .
	cd cmd/bench && go build -modfile=etcd.mod -o ../../bin/etcd go.etcd.io/etcd/server/v3
	cd cmd/bench && go build -modfile=nats.mod -o ../../bin/nats-server github.com/nats-io/nats-server/v2

density: ## measure 100,000 idle tenants, and 200 and 20,000 active ones against one (three minutes)
	go test ./chaos/proc -run TestDensity -count=1 -timeout=20m -v -tenants=100000

neighbour: ## measure a tenant's writes while another overloads the cluster, and how busy tenants share it (40 minutes; LOADS=REGEXP, WINDOWS=5, WINDOW=5s)
	go test ./chaos/proc -run TestNeighbour -count=1 -timeout=90m -v -windows=$(or $(WINDOWS),5) -window=$(or $(WINDOW),5s) -loads='$(value LOADS)'

bench-overload: ## offer 1.3 times and twice the capacity, and measure a quiet tenant in a crowd, as root (25 minutes; ROWS=REGEXP, RUNS=3; WRITE=1 draws the chart)
	go test ./chaos/suite/overload -count=1 -timeout=90m -v -runs=$(or $(RUNS),3) -rows='$(value ROWS)' \
		$(if $(WRITE),-chart=$(CURDIR)/docs/reference/overload.svg) $(BENCH)

cpu: ## compare the processor time of a put and a get with that of an earlier commit (BASE=HEAD~1), in two minutes
	./tools/cpu.sh $(BASE)

load: build ## measure a running cluster (LOAD="bin/vipkv bench ...": another command)
	$(LOAD)

.PHONY: bench-report bench-conversations bench-online bench-chat bench-plain bench-single bench-watch bench-http bench-all bench-contention bench-growth bench-saturated \
	bench-others bench-large bench-planner bench-restore bench-repair bench-backup bench-monitor bench-scrub bench-restart \
	bench-standby bench-backup-memory bench-restore-all bench-console bench-browser build-bench density neighbour bench-overload cpu load
