#!/usr/bin/env bash
# Prints the OpenAPI description of the HTTP API. Needs protoc.
set -euo pipefail
cd "$(dirname "$0")/.."
set=$(mktemp)
trap 'rm -f "$set"' EXIT
protoc -I proto --include_source_info --include_imports -o "$set" proto/vipkv/v1/*.proto
go run ./cmd/internal/openapi <"$set"
