#!/usr/bin/env bash
# sample.sh [COMMIT] lets the working tree's vipkv (or that of COMMIT) write a small cluster, and saves its directories
# as chaos/suite/compat/testdata/format-N.tar.gz, where N is their format. Its backups, export, cursors and devices' states go to
# files-N.tar.gz. It never replaces a sample: the sample of a released format stays for ever.
set -euo pipefail
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
source=$PWD
if [ $# -gt 0 ]; then
	source=$work/source
	tools/checkout.sh "$source" "$1"
fi
go build -C "$source" -o "$work/vipkv" ./cmd/vipkv
VERSION=0.0.0 make -C "$source" dist-clients
go test ./chaos/suite/compat -count=1 -v -run '^TestWrite(Sample|SampleOfAPair|SampleOfAPromotion|SampleOfRestoredClusters|SampleOfUnfinishedWork|SampleOfAStagedTable|UserFiles)$' -writer="$work/vipkv" -sdks="$source/bin/.clients"
go test ./chaos/suite/compat -count=1
