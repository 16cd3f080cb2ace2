# make alone prints the targets for every day, and make help-all those in tools/make. Each can be typed by hand.
DATA ?= ./.vipkv
NODES ?=
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
MESSAGES ?=
PROTOS := $(wildcard proto/vipkv/v1/*.proto proto/vipkv/node/v1/*.proto)
GATE := go run ./cmd/internal/gate
TOOL := go tool -modfile=tools/go.mod

# A dependency of Pebble does not compile with a Go that is newer than itself. The script then selects an older one.
TOOLCHAIN := $(shell ./tools/toolchain.sh || echo none)
ifeq ($(TOOLCHAIN),none)
$(error no suitable Go)
else ifneq ($(TOOLCHAIN),)
export GOTOOLCHAIN := $(TOOLCHAIN)
endif

# Tests with random choices make the same ones in each run, unless SEED gives another number.
export VIPKV_SEED := $(or $(SEED),1)
export RAPID_SEED := $(VIPKV_SEED)

# As in the release, nothing needs a C compiler but the race detector. Pebble would bring half a minute of C with it.
export CGO_ENABLED := 0
# With the same flags, the build, the tests and the programs that tests build share their compiled packages.
# Only make lint runs go vet. With GOGC, the compiler and the linters spend less time collecting garbage.
# Debugging symbols would take a seventh of the compiler's time, and the release has none either.
export GOFLAGS += -trimpath -vet=off -gcflags=all=-dwarf=false '-toolexec=env GOGC=400'
lint: export GOGC := 400
TEST := go test $(TEST_FLAGS)
ASSERTED := GOFLAGS="$$GOFLAGS -tags=assertions" $(TEST)
RACED := CGO_ENABLED=1 $(TEST) -race -tags pebblegozstd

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

test: ## unit tests, and a cluster of processes whose nodes are killed
	@$(GATE) run change

test-ci: ## the stages that CI runs after make test (some need root; STAGES='A B': these stages instead)
	@$(GATE) run $(or $(STAGES),ci)

explore: ## search for unknown faults with new seeds and the slow stages, for MINUTES=30 (as root)
	@$(GATE) explore $(MINUTES)m

release: ## qualify a commit that has passed CI for a release (up to two hours, as root)
	@$(GATE) release

test-all: ## all stages of CI, the release and the exploration (hours, as root; STAGES='A B': only these)
	@$(GATE) record $(STAGES)

bench: ## measure, and rewrite the performance page: six hours, as root (CASE=NAME: only this benchmark; CASE=list prints them)
	@$(MAKE) --no-print-directory -j1 -k $(addprefix bench/,$(or $(CASE),$(if $(BENCH),etcd,$(PUBLISHED) publish)))

# With the tag assertions, the linters use what make test has compiled. Only proto/invariant has a file that the tag excludes.
lint: ## go vet, staticcheck, and the rules of this repository (cmd/internal/tidy)
	go vet -tags assertions ./...
	go vet ./proto/invariant
	overlay=$$(go run ./chaos/mutants/overlay) && go vet -tags chaos -overlay "$$overlay" \
		$(call packages,^//go:build.*chaos)
	go vet -tags assertions,integration $(INTEGRATION)
	$(TOOL) staticcheck -tags assertions,integration ./...
	$(TOOL) staticcheck ./proto/invariant
	go test ./cmd/internal/tidy ./cmd/internal/gate ./chaos/mutants -count=1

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

.PHONY: help-all help build dist run chat test test-ci explore release test-all bench lint proto clean
