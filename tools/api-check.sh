#!/usr/bin/env bash
# api-check.sh [COMMIT] fails if a program or a file of chart values that was written for the latest release (or for
# COMMIT) may no longer work. It compares the exported names and types of the Go, npm and Python packages, and the chart's
# schema, and the round trips that programs need with each SDK. It needs jq, and what make dist-clients needs.
set -euo pipefail
cd "$(dirname "$0")/.."
module=github.com/vipkv/vipkv
cache=$PWD/bin/.clients
work=$(mktemp -d)
trap 'rm -rf "$work" "$cache/typescript/release"' EXIT
tools/checkout.sh "$work/old" "$@"

# report NAME prints the verdict on $changes.
status=0
report() {
	if [ -z "$changes" ]; then
		echo "ok    $1"
	else
		printf 'FAIL  %s has incompatible changes:\n%s\n' "$1" "$changes"
		status=1
	fi
}

check_go() {
	go build -modfile=tools/go.mod -o "$work/apidiff" golang.org/x/exp/cmd/apidiff
	# A new RPC adds a method to the generated interfaces of its service. gRPC counts that as compatible: a server must
	# embed the Unimplemented type, and a client comes from the generated constructor.
	local new_rpc='^- [A-Za-z]+(Client|Server)\.[A-Za-z0-9]+: added$'
	for package in kv/client kv/client/clienttest proto/rpcerr proto/token proto/wait proto/vipkv/v1; do
		(cd "$work/old" && "$work/apidiff" -w "$work/api" "$module/$package")
		changes=$("$work/apidiff" -incompatible "$work/api" "$module/$package")
		if [ "$package" = proto/vipkv/v1 ]; then
			changes=$(grep -vE "$new_rpc" <<<"$changes" || true)
		fi
		report "$package"
	done
}

check_typescript() {
	tools/clients/run.sh dist typescript >"$work/log" || { cat "$work/log"; exit 1; }
	VERSION=0.0.0 "$work/old/tools/clients/run.sh" dist typescript >"$work/log" || { cat "$work/log"; exit 1; }
	mkdir -p "$cache/typescript/release"
	cp -R "$work"/old/bin/.clients/typescript/{package.json,dist} "$cache/typescript/release"
	changes=$(cd "$cache/typescript" && node test/api-check.mjs release .)
	report "the npm package"
}

check_python() {
	local python=$cache/griffe/bin/python
	if python3 -c 'import griffe' 2>/dev/null; then
		python=python3
	elif [ ! -x "$python" ]; then
		command -v micromamba >/dev/null || { echo "griffe is missing: install it with pip, or put micromamba on PATH" >&2; exit 2; }
		micromamba create -y -q -p "$cache/griffe" --override-channels -c conda-forge python=3.14 griffe=2
	fi
	changes=$("$python" -P kv/client/python/tests/api_check.py {"$work/old",.}/kv/client/python/src)
	report "the Python package"
}

# values_of CHECKOUT prints a line for each value that the chart's schema allows, and for each of its types and choices.
values_of() {
	jq -r '.definitions as $definitions | def facts($path):
		if type != "object" then empty
		elif has("$ref") then $definitions[.["$ref"] | split("/")[-1]] | facts($path)
		else $path, "\($path): \([.type, .enum] | flatten[] | values)",
			(.properties // {} | to_entries[] | .key as $key | .value | facts("\($path).\($key)")),
			(.additionalProperties, .items | facts("\($path).*"))
		end; facts("- ")' "$1/deploy/helm/vipkv/values.schema.json" | sort -u
}

check_chart() {
	values_of "$work/old" >"$work/values"
	changes=$(values_of . | comm -23 "$work/values" -)
	report "the chart's values"
}

check_rates() {
	changes=
	tools/clients/run.sh rates typescript python >"$work/log" 2>&1 || changes=$(cat "$work/log")
	report "the speed of the SDKs"
}

for part in ${PARTS:-go typescript python chart rates}; do "check_$part"; done
exit $status
