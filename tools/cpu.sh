#!/usr/bin/env bash
# Compares the processor time that three nodes need for a put and for a get with that of an earlier build, in the same
# minutes on the same machine. It fails if an operation needs over 25 % more in two comparisons.
# Usage: cpu.sh COMMIT
set -euo pipefail
cd "$(dirname "$0")/.."
base=$(git rev-parse --verify --quiet "$1^{commit}") || {
	echo "the commit $1 is not in this clone, so there is nothing to compare with"
	exit 0
}
windows=5
dir=$(mktemp -d)
export VIPKV_CONTEXT_FILE=$dir/contexts.json
declare -A demo
end() {
	for pid in "${demo[@]}"; do kill -INT "$pid" && wait "$pid" || true; done
	git worktree remove --force "$dir/source" 2>/dev/null || true
	rm -rf "$dir"
}
trap end EXIT
git worktree add --quiet --detach "$dir/source" "$base"
(cd "$dir/source" && go build -o "$dir/before" ./cmd/vipkv)
go build -o "$dir/now" ./cmd/vipkv

for build in before now; do
	"$dir/$build" demo --no-restart --data "$dir/$build.data" >"$dir/$build.log" 2>&1 &
	demo[$build]=$!
	until grep -qs 'export VIPKV' "$dir/$build.log"; do
		kill -0 "${demo[$build]}" || { cat "$dir/$build.log"; exit 1; }
		sleep 0.2
	done
done

# ticks prints the processor time that the nodes of a build have used, in hundredths of a second.
ticks() {
	cat /proc/[0-9]*/stat 2>/dev/null | sed 's/.*) //' |
		awk -v demo="${demo[$1]}" '$2 == demo {sum += $12 + $13} END {print sum}'
}

# cost BUILD OPERATION prints the microseconds for one operation, measured for two seconds.
cost() {
	local from count
	from=$(ticks "$1")
	count=$(eval "$(grep 'export VIPKV' "$dir/$1.log")" &&
		"$dir/$1" --json bench "$2" --callers 64 --keys 100 --duration 2s | grep -oE '"begun": *[0-9]+' | grep -oE '[0-9]+')
	echo $((($(ticks "$1") - from) * 10000 / count))
}

median() { sort -n | sed -n "$((windows / 2 + 1))p"; }

# dearer OPERATION measures both builds by turns, and reports whether the new one needs over 25 % more.
dearer() {
	local before=() now=() b n
	for ((i = 0; i < windows; i++)); do
		before+=("$(cost before "$1")")
		now+=("$(cost now "$1")")
	done
	b=$(printf '%s\n' "${before[@]}" | median)
	n=$(printf '%s\n' "${now[@]}" | median)
	printf '%s: %d us of processor time, %d us at %s\n' "$1" "$n" "$b" "${base:0:10}"
	((n * 100 > b * 125))
}

for op in put get; do
	if dearer "$op" && dearer "$op"; then
		echo "$op needs over 25 % more processor time than before"
		exit 1
	fi
done
