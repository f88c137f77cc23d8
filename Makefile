# Everyday commands. Most of them are defined in .ci/run and in the configuration
# files of the tools.

BUF      := go tool -modfile=tools/go.mod buf
FUZZTIME ?= 500000x

.DEFAULT_GOAL := help
.PHONY: help build test long race lint generate breaking vuln fuzz sim mutations faults platforms lifecycle wan examples compare ci run

help: ## list these targets
	@sed -n 's/^\([a-z]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 12

build: ## compile everything
	go build ./...

test: ## all tests, with a sample of each exhaustive sweep
	go test ./...

long: ## all tests, with the exhaustive sweeps in full, and all cluster tests under the race detector
	PBFT_LONG=1 go test -timeout 60m ./...
	RACESHORT=false bash .ci/run race

race: ## the tests of concurrent code, under the race detector
	bash .ci/run race

lint: ## gofmt, go vet, buf lint and golangci-lint
	bash .ci/run format vet proto lint

generate: ## regenerate gen, docs/api and wire/descriptor from proto
	$(BUF) generate
	$(BUF) build --as-file-descriptor-set --exclude-imports -o wire/descriptor/pbft.binpb

breaking: ## compare proto with the branch main
	bash .ci/run breaking

vuln: ## known vulnerabilities, without asking a server
	bash .ci/run vuln

fuzz: ## every fuzz target, on FUZZTIME new inputs each (500000x unless given)
	FUZZEXPLORE=true FUZZTIME=$(FUZZTIME) bash .ci/run fuzz

sim: ## clusters from seeds: SEEDS=20000 of them from FIRST=0 on, or FOR=10m; READS=1 takes those with liars and reads
	go run ./server/sim/explore $(if $(FOR),-for $(FOR),-seeds $(or $(SEEDS),20000)) -first $(or $(FIRST),0) $(if $(READS),-reads)

mutations: ## switch off one rule after the other, and see the simulator notice
	go run ./server/sim/mutate

faults: ## real processes under load, killed, stopped, cut off (Linux, root)
	go -C tools run ./faults

platforms: ## compile the programs for 32-bit Linux, macOS and Windows
	GOOS=linux GOARCH=386 go build ./cmd/pbft ./cmd/pbftd
	GOOS=darwin GOARCH=arm64 go build ./cmd/pbft ./cmd/pbftd
	GOOS=windows GOARCH=amd64 go build -o /dev/null ./cmd/pbft

lifecycle: ## real clusters through random operations of the manual: SEEDS=8 from FIRST=0 on, or FOR=30m (Linux)
	go -C tools run ./lifecycle $(if $(FOR),-for $(FOR),-seeds $(or $(SEEDS),8)) -first $(or $(FIRST),0)

wan: ## a cluster across emulated links: every scenario, or SCENARIOS="overload catchup" (Linux, root)
	go -C tools run ./wan $(SCENARIOS)

examples: ## the clients in Python and Node.js against a cluster with keys (needs python3 and npm)
	bash examples/run

compare: ## the same loads on this service and on etcd, both with keys and TLS, by turns (Linux)
	go -C tools/compare run .

ci: ## all that a change must pass
	bash .ci/run

run: ## a cluster on this machine: all replicas of pbft.yaml
	go run ./cmd/pbftd --all
