#!/usr/bin/env bash
# Builds the packages for this machine. The programs of the archive, the .deb and go install from a git URL must each run
# the demo outside the checkout. Nothing is installed on the machine.
set -euo pipefail
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'jobs -p | xargs -r kill; wait; rm -rf "$work"' EXIT
./tools/dist.sh "linux/$(go env GOARCH)"
(cd bin/dist && sha256sum --check --quiet SHA256SUMS)
tar -xzf bin/dist/*.tar.gz -C "$work"
dpkg --extract bin/dist/*.deb "$work/deb"

# A downloaded module lacks untracked files and nested modules, and may have no replace directives. So go install fetches the
# last commit through git, for which the checkout stands in for the module's URL.
module=$(go list -m)
GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="url.file://$PWD.insteadOf" GIT_CONFIG_VALUE_0="https://$module" GOPRIVATE=$module \
	GOPROXY="file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY)" GOMODCACHE=$work/modules GOBIN=$work/go \
	go install -modcacherw "$module/cmd/vipkv@$(git rev-parse HEAD)"

for vipkv in "$work"/vipkv_*/vipkv "$work/deb/usr/bin/vipkv" "$work/go/vipkv"; do
	cd "$(mktemp -d -p "$work")"
	export XDG_CONFIG_HOME=$PWD/config
	timeout 5m "$vipkv" demo --data .vipkv --json </dev/null >events &
	demo=$!
	until grep -qs '"endpoints"' events; do
		kill -0 $demo
		sleep 0.2
	done
	"$vipkv" kv put colour blue
	[ "$("$vipkv" kv get colour)" = blue ]
	kill $demo
	wait $demo
	echo "${vipkv#"$work"/} runs the demo"
done
