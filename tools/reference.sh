#!/usr/bin/env bash
# Writes the manual's pages of commands, RPCs and metrics. With --check, it changes nothing, and fails if one is stale.
# Needs protoc.
set -euo pipefail
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
go test -tags assertions -vet=off -count=1 ./cmd/vipkv -run '^TestCommandReference$' -commands-page="$work/commands.md"
go test -tags assertions -vet=off -count=1 ./kv/node -run '^TestMetricReference$' -metrics-page="$work/metrics.md"
protoc -I proto --include_source_info --include_imports -o "$work/set" proto/vipkv/v1/*.proto
go run ./cmd/internal/rpcpage <"$work/set" >"$work/rpcs.md"
for page in commands.md metrics.md rpcs.md; do
	if [ "${1:-}" != --check ]; then
		cp "$work/$page" docs/reference/
	elif ! diff -u "docs/reference/$page" "$work/$page"; then
		echo "reference-check: docs/reference/$page is stale: run make reference and commit the result" >&2
		exit 1
	fi
done
