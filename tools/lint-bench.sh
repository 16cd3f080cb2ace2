#!/usr/bin/env bash
# Runs go vet and the tests of cmd/bench if the clients of etcd, NATS, PostgreSQL and Redis are on this machine. It downloads nothing.
set -euo pipefail
cd "$(dirname "$0")/../cmd/bench"
for client in go.etcd.io/etcd/client/v3 github.com/nats-io/nats.go github.com/jackc/pgx/v5 github.com/jackc/pglogrepl github.com/redis/go-redis/v9; do
	version=$(awk -v module="$client" '$1 == module { print $2 }' go.mod)
	if [ ! -d "$(go env GOMODCACHE)/$client@$version" ]; then
		echo "SKIPPED cmd/bench: its modules are not on this machine; make bench downloads them"
		exit
	fi
done
export GOPROXY=off
go vet ./...
go test ./...
