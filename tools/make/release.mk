# Generated files, packages, and compatibility with earlier releases.

version: ## copy the version in cmd/vipkv/VERSION to the chart; all other packages read it when they are built
	@mkdir -p bin
	sed -E "s/^(version|appVersion): .*/\1: $$(cat cmd/vipkv/VERSION)/" deploy/helm/vipkv/Chart.yaml >bin/Chart.yaml
	mv bin/Chart.yaml deploy/helm/vipkv

image: ## build the container image vipkv:latest with podman or docker (IMAGE=NAME:TAG)
	./tools/image.sh $(IMAGE)

installation: ## build this machine's packages, and run the demo from each of them (needs dpkg)
	./tools/installation.sh

openapi: ## generate docs/openapi.json from proto/vipkv/v1/*.proto (needs protoc)
	@mkdir -p bin
	./tools/openapi.sh >bin/openapi.json && mv bin/openapi.json docs/openapi.json

reference: ## generate the manual's pages of commands, RPCs and metrics (needs protoc)
	./tools/reference.sh

chart-alerts: ## copy the alert rules into the Helm chart, whose folder must be complete
	cp deploy/prometheus/alerts.yml deploy/helm/vipkv/files/alerts.yml

reference-check: ## check that those pages match the code
	./tools/reference.sh --check

upgrade: ## upgrade three nodes of the latest release to this build, under load (needs the git history)
	go test ./chaos/suite/upgrade -count=1 -v -timeout=20m

upgrade-older: ## the same from 0.6.0, from 0.5.0, and from 0.4.0, whose programs know no annotations
	go test ./chaos/suite/upgrade -run TestRollingUpgrade -count=1 -v -timeout=20m -release=e604f650
	go test ./chaos/suite/upgrade -run TestRollingUpgrade -count=1 -v -timeout=20m -release=af9b4246
	go test ./chaos/suite/upgrade -run TestRollingUpgrade -count=1 -v -timeout=20m -release=f0692d4c

upgrade-oldest: ## the same from 0.2.0, the oldest release that can be upgraded
	go test ./chaos/suite/upgrade -run TestRollingUpgrade -count=1 -v -timeout=20m -release=837f4fab

migration: ## migrate three nodes of 0.1.0 to this build (needs the git history)
	go test ./chaos/suite/upgrade -run TestMigration -count=1 -v -timeout=20m -migration

api-check: ## check that the packages and chart values of the latest release still work (needs the git history; PARTS='go typescript python chart rates')
	./tools/api-check.sh

sample: ## save a small cluster in this build's format, which make harness opens from then on (COMMIT=C: in that commit's)
	./tools/sample.sh $(COMMIT)

govulncheck: ## look for known vulnerabilities in dependencies (needs vuln.go.dev)
	go run golang.org/x/vuln/cmd/govulncheck@latest ./...

.PHONY: version chart-alerts image installation openapi reference reference-check upgrade upgrade-older upgrade-oldest migration api-check sample govulncheck
