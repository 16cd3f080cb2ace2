#!/usr/bin/env bash
# Starts three nodes on this machine, and measures 256 callers on one key, and on ten accounts in five ranges. Arguments
# are passed on to vipkv bench, such as --duration 30s.
set -euo pipefail
cd "$(dirname "$0")/.."
dir=$(mktemp -d bin/contention-XXXX)
export VIPKV_CONTEXT_FILE=$dir/contexts.json
bin/vipkv demo --data "$dir/data" >"$dir/log" 2>&1 &
demo=$!
trap 'kill "$demo" && wait "$demo"; rm -rf "$dir"' EXIT
until grep -qs '"demo":' "$dir/data/credentials.json"; do
	kill -0 "$demo" || { cat "$dir/log"; exit 1; }
	sleep 1
done
VIPKV_ENDPOINTS=$(sed -n 's/.*"listen": "\(.*\)",*/\1/p' "$dir/data/demo.json" | paste -sd, -)
VIPKV_CREDENTIAL=$(sed -n 's/.*"demo": "\(.*\)".*/\1/p' "$dir/data/credentials.json")
export VIPKV_ENDPOINTS VIPKV_CREDENTIAL
for i in 2 4 6 8; do
	bin/vipkv range split --tenant demo "bench/account/0000$i" --credential "@$dir/data/admin.credential" >/dev/null
done
status=0
for op in increment transfer; do
	for by in add read lock; do
		echo "vipkv bench $op --by $by"
		bin/vipkv bench "$op" --by "$by" --callers 256 "$@" || status=1
	done
done
exit "$status"
