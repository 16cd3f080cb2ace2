#!/usr/bin/env bash
# Prints the version of this checkout: that in cmd/vipkv/VERSION, and in a git clone the commit as build metadata, such
# as v1.2.3+0123abcd. ".dirty" marks changes that are not committed. A clean commit with the version's tag needs no metadata.
set -euo pipefail
cd "$(dirname "$0")/.."
version=v$(<cmd/vipkv/VERSION)
if [ -e .git ] && commit=$(git rev-parse --short=8 HEAD 2>/dev/null); then
	if [ -n "$(git status --porcelain)" ]; then
		version+=+$commit.dirty
	elif [ -z "$(git tag --points-at HEAD --list "$version")" ]; then
		version+=+$commit
	fi
fi
echo "$version"
