# make alone prints the targets for every day, and make help-all those in tools/make. Each can be typed by hand.
DATA ?= ./.vipkv
NODES ?=
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
MESSAGES ?=
PROTOS := $(wildcard proto/vipkv/v1/*.proto proto/vipkv/node/v1/*.proto)
STAGE := ./tools/stage.sh
TOOL := go tool -modfile=tools/go.mod

# As in the release, nothing needs a C compiler but the race detector. Pebble would bring half a minute of C with it.
export CGO_ENABLED := 0
# With the same flags, the build, the tests and the programs that tests build share their compiled packages.
export GOFLAGS += -trimpath
RACED := CGO_ENABLED=1 go test -race -tags pebblegozstd

# The compiler and the linters spend less time collecting garbage this way.
lint: export GOGC := 400

# describe prints the targets of a makefile with their comments.
describe = grep -hE '^[a-z-]+:.*\#\#' $(1) | sed -E 's/:.*\#\# /\t/' | expand -t 18

.DEFAULT_GOAL := help

include $(wildcard tools/make/*.mk)

help: # print the targets for every day
	@$(call describe,Makefile)

help-all: ## print all other targets
	@for file in $(wildcard tools/make/*.mk); do printf '\n%s\n' $$file; $(call describe,$$file); done

build: ## build bin/vipkv
	go build -buildvcs=auto -ldflags "-X main.buildVersion=$$(./tools/version.sh)" -o bin/vipkv ./cmd/vipkv

dist: ## build archives, .deb packages and checksums into bin/dist (PLATFORMS=linux/amd64: only this one)
	./tools/dist.sh $(PLATFORMS)

run: build ## start a three-node cluster on this machine (DATA=./.vipkv, NODES=5: more nodes); Ctrl-C stops it
	bin/vipkv demo $(if $(NODES),--nodes $(NODES)) --data $(DATA)

chat: build ## start a cluster and a chat application on it (ASSISTANT='COMMAND' answers to @assistant)
	go build -o bin/chat ./cmd/chat
	@./tools/chat.sh $(DATA)/chat

test: ## unit tests, 50 seeds, and a cluster of processes whose nodes are killed (five minutes on two cores)
	@$(STAGE) "unit, smoke, sim" ./tools/beside.sh "$(MAKE) sim SEEDS=50" "$(MAKE) -j2 --output-sync=target unit chaos-smoke"
	@echo "make test-all runs what is left: the race detector, large data, mutants, more seeds, faults of processes and machines, a short soak"

test-all: lint test-quick ## the tests that make test leaves out (about an hour; some need root)
	@$(STAGE) "tests of the bench" ./tools/lint-bench.sh
	@$(STAGE) long $(MAKE) long
	@$(STAGE) race $(MAKE) race
	@$(STAGE) race-heavy $(MAKE) race-heavy
	@$(STAGE) "large data" env $(RACED) -short -vet=off -run '$(LARGE)' ./kv/node ./kv/gateway
	@$(STAGE) "random steps" go test -tags assertions ./raftstore/replica -run 'TestRandomSteps$$' -from=121 -seeds=600
	@$(STAGE) "processes, sim, mutants" ./tools/beside.sh "$(MAKE) sim mutants" "$(MAKE) processes"
	@$(STAGE) machines $(MAKE) machines
	@$(STAGE) upgrade-oldest $(MAKE) upgrade-oldest
	@$(STAGE) migration $(MAKE) migration
	@$(STAGE) bubble $(MAKE) bubble
	@$(STAGE) lifecycle $(MAKE) lifecycle lifecycle-mutants MINUTES=2
	@$(STAGE) chaos-short $(MAKE) chaos-short
	@$(STAGE) chaos-standby $(MAKE) chaos-standby SWITCHES=3
	@$(STAGE) soak-short $(MAKE) soak-short

bench: ## measure, and rewrite the performance page: three hours, as root (CASE=NAME: only this benchmark; CASE=list prints them)
	@$(MAKE) --no-print-directory -j1 -k $(addprefix bench/,$(or $(CASE),$(if $(BENCH),etcd,$(PUBLISHED) publish)))

lint: ## go vet, staticcheck, and the rules of this repository (cmd/internal/tidy)
	go vet ./...
	overlay=$$(go run ./chaos/mutants/overlay) && go vet -tags chaos -overlay "$$overlay" \
		$$(grep -rlE --include='*.go' '^//go:build.*chaos' . | xargs -n1 dirname | sort -u)
	go vet -tags integration $(INTEGRATION)
	$(TOOL) staticcheck -tags integration ./...
	go test ./cmd/internal/tidy ./chaos/mutants -count=1

proto: ## generate Go code from proto/**/*.proto (needs protoc, in Debian's protobuf-compiler)
	@mkdir -p bin
	go build -modfile=tools/go.mod -o bin/ google.golang.org/protobuf/cmd/protoc-gen-go google.golang.org/grpc/cmd/protoc-gen-go-grpc
	go build -C tools -buildvcs=false -o ../bin/protoc-gen-codec ./codecgen
	PATH=$(CURDIR)/bin:$$PATH protoc -I proto --go_out=. --go_opt=module=github.com/vipkv/vipkv --go-grpc_out=. --go-grpc_opt=module=github.com/vipkv/vipkv \
		--codec_out=. --codec_opt=module=github.com/vipkv/vipkv $(PROTOS)
	@$(MAKE) --no-print-directory openapi

clean: ## remove bin/ and cached test results (the data in DATA stays)
	rm -rf bin
	go clean -testcache

.PHONY: help-all help build dist run chat test test-all bench lint proto clean
