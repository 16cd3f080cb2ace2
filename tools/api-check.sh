#!/usr/bin/env bash
# api-check.sh [COMMIT] fails if a Go program that was written for the latest release (or for COMMIT) may no longer
# compile. apidiff compares the exported names and types of the stable packages.
set -euo pipefail
cd "$(dirname "$0")/.."
module=github.com/vipkv/vipkv
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tools/checkout.sh "$work/old" "$@"
go build -modfile=tools/go.mod -o "$work/apidiff" golang.org/x/exp/cmd/apidiff

# A new RPC adds a method to the generated interfaces of its service. gRPC counts that as compatible: a server must
# embed the Unimplemented type, and a client comes from the generated constructor.
new_rpc='^- [A-Za-z]+(Client|Server)\.[A-Za-z0-9]+: added$'

status=0
for package in kv/client kv/client/clienttest proto/rpcerr proto/token proto/wait proto/vipkv/v1; do
	(cd "$work/old" && "$work/apidiff" -w "$work/api" "$module/$package")
	changes=$("$work/apidiff" -incompatible "$work/api" "$module/$package")
	if [ "$package" = proto/vipkv/v1 ]; then
		changes=$(grep -vE "$new_rpc" <<<"$changes" || true)
	fi
	if [ -z "$changes" ]; then
		echo "ok    $package"
	else
		printf 'FAIL  %s has incompatible changes:\n%s\n' "$package" "$changes"
		status=1
	fi
done
exit $status
