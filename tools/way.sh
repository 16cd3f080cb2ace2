#!/usr/bin/env bash
# Prints the files and functions of ours that one Put executes, in the client and in a cluster of one node: the code that
# ran as often as there were Puts, without what an idle cluster runs in the same time. Generated code is left out.
set -euo pipefail
cd "$(dirname "$0")/.."
seconds=5
dir=$(mktemp -d)
export VIPKV_CONTEXT_FILE=$dir/contexts.json
trap 'kill "${pid:-}" 2>/dev/null || true; rm -rf "$dir"' EXIT
go build -cover -covermode=atomic -coverpkg=./... -o "$dir/vipkv" ./cmd/vipkv

# count NAME COMMAND... runs a cluster for as long as the command takes, and writes into $dir/NAME how often each block ran.
count() {
	mkdir "$dir/$1.d"
	export GOCOVERDIR=$dir/$1.d
	: >"$dir/demo.log" # or the loop below may read the lines of the previous cluster
	"$dir/vipkv" demo --nodes 1 --data "$dir/$1.data" >"$dir/demo.log" 2>&1 &
	pid=$!
	until grep -q 'export VIPKV' "$dir/demo.log"; do
		kill -0 "$pid" 2>/dev/null || { cat "$dir/demo.log"; exit 1; }
		sleep 0.2
	done
	eval "$(grep 'export VIPKV' "$dir/demo.log")"
	"${@:2}" >"$dir/$1.out"
	kill -INT "$pid" && wait "$pid" || true
	go tool covdata textfmt -i="$GOCOVERDIR" -o="$dir/$1"
}
count idle sleep "$seconds"
count busy "$dir/vipkv" --json bench put --callers 1 --duration "${seconds}s"
puts=$(grep -oE '"begun": *[0-9]+' "$dir/busy.out" | grep -oE '[0-9]+')
awk -v puts="$puts" 'FNR == 1 {if (NR > 1) print; next} NR == FNR {idle[$1] += $3; next}
	{print $1, $2, ($3 - idle[$1] >= 0.9 * puts)}' "$dir/idle" "$dir/busy" >"$dir/often"
go tool cover -func="$dir/often" | awk '$1 != "total:" && $3 != "0.0%" {print $1, $2}' |
	sed 's#^github.com/vipkv/vipkv/##; s/:[0-9]*:/ /' | grep -v '\.pb\.go ' | sort >"$dir/way"
awk '{f[$1] = f[$1] " " $2} END {for (n in f) print n ":" f[n]}' "$dir/way" | sort
printf '%d functions in %d files, by %d puts\n' "$(wc -l <"$dir/way")" "$(cut -d' ' -f1 "$dir/way" | sort -u | wc -l)" "$puts"
