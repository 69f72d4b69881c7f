# Each target is one script in scripts/; read those for what happens.
.PHONY: build client dist release demo up down check test soak lint vet conformance docs clean

build:            ## bin/atoll with all that it carries, and the agent for adopted clusters; GOARCH=arm64 builds bin/atoll-arm64
	scripts/deps build $(GOARCH)
	scripts/build
	scripts/build --agent

client:           ## bin/client/<os>-<arch>/atoll, the `atoll fleet` commands for a laptop; needs only Go
	scripts/build --client

dist:             ## dist/atoll-linux-<arch>, the file that users download, and its checksum
	scripts/deps build $(GOARCH)
	scripts/build --dist
	scripts/build --agent dist

release:          ## dist/release: downloads, packages, hub images, clients, SBOMs, checksums; TARGETS=amd64 builds less
	scripts/release $(TARGETS)

demo:             ## a real hub with simulated sites, until Ctrl-C; needs only Go and git, and no root
	scripts/demo

up:               ## a hub and a site of three nodes on this machine; the demo where real nodes cannot run
	scripts/up --build

down:             ## takes away what `make up` made
	scripts/down

check:            ## before every commit: the linters on new files, and the unit tests
	scripts/check

test:             ## the unit tests, and a whole shop on real nodes; PART=all runs all but the soak
	scripts/test $(PART)

soak:             ## the long tests, the most urgent first; FOR=60m limits the time, and PART=shop the tests
	$(if $(filter status list,$(MAKECMDGOALS)),$(error use scripts/soak status, or scripts/soak list))
	scripts/soak $(PART)

lint:             ## what is wrong without running it: formatting, vet, staticcheck, errors, shellcheck, vulnerabilities
	scripts/deps build lint
	scripts/lint

vet:              ## go vet alone
	scripts/lint vet

conformance:      ## upstream's conformance tests
	scripts/conformance

docs:             ## out/docs/site: the manual as a static site with search
	scripts/docs

clean:            ## removes what builds made; Go's caches stay
	scripts/clean
