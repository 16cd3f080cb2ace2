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
windows=21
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

# used prints the CPU time that the nodes of a build have used, in nanoseconds.
used() {
	local pid
	for pid in $(cat /proc/"${demo[$1]}"/task/*/children); do cat /proc/"$pid"/task/*/schedstat; done |
		awk '{sum += $1} END {printf "%.0f\n", sum}'
}

# cost BUILD OPERATION prints the nanoseconds for one operation. The window is short, because a machine's speed can change
# within seconds.
cost() {
	local from count
	from=$(used "$1")
	count=$(eval "$(grep 'export VIPKV' "$dir/$1.log")" &&
		"$dir/$1" --json bench "$2" --callers 64 --keys 100 --duration 700ms | grep -oE '"begun": *[0-9]+' | grep -oE '[0-9]+')
	echo $((($(used "$1") - from) / count))
}

median() { printf '%s\n' "$@" | sort -n | sed -n "$((windows / 2 + 1))p"; }

# dearer OPERATION measures both builds by turns, and reports whether the new one needs over 25 % more.
dearer() {
	local before=() now=() percents=() percent
	for ((i = 0; i < windows; i++)); do
		before+=("$(cost before "$1")")
		now+=("$(cost now "$1")")
		percents+=($(((200 * now[i] / before[i] + 1) / 2)))
	done
	percent=$(median "${percents[@]}")
	printf '%s: %d us of CPU time, %d us at %s; median of the pairs: %d %%\n' "$1" $(($(median "${now[@]}") / 1000)) \
		$(($(median "${before[@]}") / 1000)) "${base:0:10}" "$percent"
	((percent > 125))
}

for op in put get; do
	if dearer "$op" && dearer "$op"; then
		echo "$op needs over 25 % more processor time than before"
		exit 1
	fi
done
