# The clients for TypeScript and Python. These targets need Node.js 26 or later with npm, protoc, and either micromamba or
# Python 3.11 or later. They install the rest into bin/.clients. CLIENTS=typescript or CLIENTS=python selects one client.
CLIENTS ?= typescript python

dist-clients: ## build the npm package and the wheel into bin/dist (after make dist, which empties that folder)
	./tools/clients/run.sh dist $(CLIENTS)

test-clients: build ## lint the clients, and test their packages against three nodes (ONLY=REGEXP: only these test files)
	ONLY='$(ONLY)' ./tools/clients/run.sh test $(CLIENTS)

.PHONY: dist-clients test-clients
