#!/usr/bin/env bash
# Runs CAMPAIGNS campaigns of at most SEEDS seeds against each mutant, in one process a core, and puts the result into
# docs/internals/mutants.md, and each campaign into bin/campaigns. It fails when a mutant got through. MUTANTS names some, parted by commas: what is
# written of the others stays. If it is interrupted, it writes down the finished mutants, and the next run of the same
# code continues with the missing campaigns.
set -euo pipefail
cd "$(dirname "$0")/.."
campaigns=${1:?usage: tools/mutants.sh CAMPAIGNS [SEEDS] [MUTANTS]}
seeds=${2:-300}
only=${3:-}
cores=$(nproc)
mkdir -p bin
overlay=$(go run ./chaos/mutants/overlay)
go test -tags chaos -overlay "$overlay" -c -o bin/mutants.test ./chaos/sim
# The mutants of the support between stores have 20 campaigns in a simulation of their own.
[ -n "$only" ] || go test -tags chaos -overlay "$overlay" ./raftstore/support -run '^TestMutants$' -count=1 -v
scores=$PWD/bin/campaigns/$(cksum <bin/mutants.test | cut -d' ' -f1)-$seeds
mkdir -p "$scores"
test=(../../bin/mutants.test -test.v -campaigns="$campaigns" -mutant-seeds="$seeds" -only="$only" -scores="$scores")
version=$(git rev-parse --short HEAD)
pids=()
trap 'kill "${pids[@]}" 2>/dev/null || true' INT TERM HUP EXIT
cd chaos/sim
for ((i = 0; i < cores; i++)); do
	GOMAXPROCS=1 "${test[@]}" -test.run '^TestCampaigns$' -test.timeout 10h -part="$i" -parts="$cores" &
	pids+=($!)
done
wait || true # TestScore reports the campaigns that are missing
"${test[@]}" -test.run '^TestScore$' -version="$version" -page=../../docs/internals/mutants.md
