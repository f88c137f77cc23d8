# Everyday commands. Most of them are defined in .ci/run and in the configuration
# files of the tools.

BUF      := go tool -modfile=tools/go.mod buf
FUZZTIME ?= 500000x

# These are the flags of .ci/run, so that both share their builds.
export GOFLAGS := -tags=pebblegozstd -trimpath $(shell go env GOFLAGS)

.DEFAULT_GOAL := help
.PHONY: help build release quick test long race lint generate breaking vuln fuzz explore sim mutations faults
.PHONY: browser pictures platforms lifecycle wan libraries contract liar etcd-diff etcd-faults etcd-compat compare ci ci-all run

help: ## list these targets
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 12

build: ## compile everything
	go build ./...

release: ## build reproducible binaries and packages into dist; TARGETS=linux/amd64 selects platforms, VERSION=0.11 sets the version
	go -C tools/release run . -root ../.. -targets "$(TARGETS)" -version "$(VERSION)"

quick: ## run the quick tests, as the README does
	go test -tags pebblegozstd,quick -vet=off ./...

test: ## run all tests, including the suites and the slow ones, with a sample of each exhaustive sweep
	go test -run . -timeout 30m ./...

long: ## run all tests with the exhaustive sweeps in full, and then all cluster tests under the race detector
	bash .ci/run sweeps longrace

race: ## run the quick tests of concurrent code under the race detector
	bash .ci/run race

lint: ## run gofmt, buf lint and golangci-lint, which includes go vet
	bash .ci/run format proto lint

generate: ## regenerate gen, docs/api and internal/api from proto
	rm -f gen/pbft/v1/*.pb.go gen/pbft/v1/*.pb.gw.go
	$(BUF) generate
	$(BUF) build --as-file-descriptor-set --exclude-imports -o internal/api/pbft.binpb

breaking: ## check that the changelog lists every break of the latest release's API, in protobuf, Go and the libraries
	bash .ci/run breaking

vuln: ## look for known vulnerabilities, using the current database
	bash .ci/run vuln

fuzz: ## run every fuzz target on FUZZTIME new inputs (default: 500000x)
	FUZZTIME=$(FUZZTIME) bash .ci/run fuzz

explore: ## look for new faults for about half an hour, as CI does every night; DAY=20823 repeats a night's seeds (needs Linux)
	DAY=$(DAY) bash .ci/run explore

sim: ## simulate SEEDS=20000 clusters starting at seed FIRST=0, or run for a time with FOR=10m; READS=1 selects the seeds with liars and reads
	go run ./server/internal/sim/explore $(if $(FOR),-for $(FOR),-seeds $(or $(SEEDS),20000)) -first $(or $(FIRST),0) $(if $(READS),-reads)

mutations: ## disable each safety rule in turn, and check that the simulator or a named test notices
	go run ./server/internal/sim/mutate

faults: ## kill, stop and cut off real replicas under load (needs Linux and root)
	go -C tools run ./faults

platforms: ## vet the source and the tests for macOS, and build the commands for Windows and 32-bit Linux
	bash .ci/run platforms

lifecycle: ## take SEEDS=8 real clusters through random operations, starting at seed FIRST=0, or run for a time with FOR=30m (needs Linux)
	go -C tools run ./lifecycle $(if $(FOR),-for $(FOR),-seeds $(or $(SEEDS),8)) -first $(or $(FIRST),0)

# The scenario "entrances" is part of tools/compare, because it runs etcd too.
wan: ## measure a cluster across emulated links; SCENARIOS="entrances overload" selects scenarios (needs Linux and root)
ifneq ($(filter entrances,$(or $(SCENARIOS),entrances)),)
	go -C tools/compare run . --wan
endif
ifneq ($(strip $(SCENARIOS)),entrances)
	go -C tools run ./wan $(filter-out entrances,$(SCENARIOS))
endif

browser: ## type-check and lint the web page, and test it in headless Chromium
	bash .ci/run all browser

pictures: ## redraw the screenshot and the diagrams in docs from a running demo (needs npm and Chromium)
	bash tools/browser/run pictures

libraries: ## lint, type-check and test the client libraries for TypeScript and Python
	bash .ci/run all libraries

contract: ## check that every way of sending a request tells the truth, also beside the latest release (needs Linux)
	bash .ci/run all contract

liar: ## set a faulty replica against the clients; CLIENT=Python selects Go, Python, TypeScript or Verifiers, and RANGE=0-51 the seeds (needs Linux)
	LIAR_CLIENT=$(CLIENT) LIAR_SEEDS=$(RANGE) bash .ci/run liar

etcd-diff: ## compare this service's answers through etcd's API with those of etcd itself, for SEEDS=10 new seeds (needs Linux)
	go -C tools/etcd test -count=1 -v -timeout 0 ./diff -run Proxy -seed 0 -seeds $(or $(SEEDS),10) -ops 4000

etcd-faults: ## check long histories of etcd's calls and watches while replicas crash or lie; SEED=1 selects the calls (needs Linux)
	PBFT_LONG=1 go -C tools/etcd test -count=1 -v -timeout 0 ./faults -seed $(or $(SEED),1)

etcd-compat: ## run etcd's clients, and the test suites of etcd and Kubernetes; RUN=Patroni selects one (see tools/etcd/README.md)
	PBFT_COMPAT=1 go -C tools/etcd test -count=1 -v -timeout 0 ./compat -run '$(RUN)'

compare: ## run the same loads against this service, etcd and CometBFT (needs Linux)
	go -C tools/compare run .

ci: ## run the gate, which every change must pass
	bash .ci/run

ci-all: ## run the gate and the slower checks, as before a release
	bash .ci/run all

run: ## run all replicas of pbft.yaml on this machine
	go run ./cmd/pbftd --all
