#!/usr/bin/env bash
# Copies the files that ship beside the program into a folder: the licences, the manual, and everything that it links to. They keep
# their paths, so that the links work. Usage: dist-files.sh FOLDER
set -euo pipefail
mkdir -p "$1"
out=$(cd "$1" && pwd)
cd "$(dirname "$0")/.."
tar -c --exclude='docs/*.go' --exclude=deploy/deb --exclude='cmd/chat/*_test.go' \
	LICENSE README.md CONTRIBUTING.md SECURITY.md docs deploy chaos/README.md proto/vipkv/v1/*.proto kv/client/example*_test.go cmd/chat |
	tar -x -C "$out"
./tools/notices.sh >"$out/THIRD-PARTY-NOTICES"
