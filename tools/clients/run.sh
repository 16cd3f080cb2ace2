#!/usr/bin/env bash
# Builds, tests or measures the clients: run.sh dist|test|bench|rates LANGUAGE...
# Each language has a file beside this one, with the functions LANGUAGE_dist, _lint, _install, _test, _writer, _bench and _program.
# They work on copies in bin/.clients, so the checkout holds no stubs or dependencies, and Go's tools pass over them.
set -euo pipefail
cd "$(dirname "$0")/../.."
fail() { echo "clients: $*" >&2; exit 2; }
need() { command -v "$1" >/dev/null || fail "$1 is missing: $2"; }

root=$PWD
cache=$root/bin/.clients
action=${1:-}
[[ $action =~ ^(dist|test|bench|rates)$ && $# -gt 1 ]] || fail "usage: run.sh dist|test|bench|rates LANGUAGE..."
shift
for language; do
	[[ $language =~ ^(typescript|python)$ ]] || fail "there is no client for '$language': choose typescript or python"
	. "tools/clients/$language.sh"
done
version=${VERSION:-$(./tools/version.sh)}
[[ $version =~ ^v?([0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.-]+)?)(\+[0-9A-Za-z.]+)?$ ]] ||
	fail "'$version' is no version such as v1.2.3: correct VERSION or cmd/vipkv/VERSION"
version=${BASH_REMATCH[1]}

work=$(mktemp -d)
demos=()
finish() {
	local status=$?
	if ((${#demos[@]})); then
		((status == 0)) || grep -hE 'level=(WARN|ERROR)|panic' "$work"/demo/node*.log | tail -n 20 >&2 || true
		kill "${demos[@]}" 2>/dev/null || true
		wait "${demos[@]}" || true
	fi
	rm -rf "$work"
}
trap finish EXIT
trap 'exit 130' INT TERM

step() { printf '\n--- %s (at %d s)\n' "$*" "$SECONDS"; }

# selected FILE... prints the test files that $ONLY matches.
selected() { printf '%s\n' "$@" | grep -E -- "${ONLY:-.}" || true; }

# conda NAME PACKAGE... makes sure that $cache/NAME has these packages from conda-forge.
conda() {
	local dir=$cache/$1
	shift
	[ "$(cat "$dir/installed" 2>/dev/null)" != "$*" ] || return 0
	rm -rf "$dir"
	micromamba create -y -q -p "$dir" --override-channels -c conda-forge "$@"
	echo "$*" >"$dir/installed"
}

# The stubs are generated from these files, which are in $work/proto.
protos=(vipkv/v1/{conversations,errors,kv,member_state,pipe,request,status,streams,watch}.proto)
mkdir -p "$work/proto/vipkv/v1" "$cache"
cp proto/vipkv/v1/*.proto kv/client/status.proto "$work/proto/vipkv/v1"

# demo NAME NODES starts a cluster, and waits for the line of JSON in $work/NAME.json that describes it.
demo() {
	"$VIPKV_BIN" demo --nodes "$2" --data "$work/$1" --no-context --json >"$work/$1.json" 2>"$work/$1.log" &
	demos+=($!)
	for _ in $(seq 1500); do
		[ ! -s "$work/$1.json" ] || return 0
		kill -0 $! 2>/dev/null || break
		sleep 0.2
	done
	fail "the cluster does not start: $(tail -n 5 "$work/$1.log")"
}

# admin NAME ARGUMENT... runs a command as the administrator of a cluster.
admin() {
	local endpoints
	endpoints=$(sed -E '1!d; s/.*"endpoints":\[([^]]*)\].*/\1/; s/"//g' "$work/$1.json")
	"$VIPKV_BIN" --endpoints "$endpoints" --credential "@$work/$1/admin.credential" --timeout 2m "${@:2}" >/dev/null
}

# The tests find both clusters in VIPKV_TEST_DIR. "demo" has three nodes, and several ranges so that transactions and
# watches span some. "foreign" is another cluster, in the middle of replacing its certificate authority.
clusters() {
	unset VIPKV_ENDPOINTS VIPKV_CREDENTIAL VIPKV_PLAINTEXT VIPKV_CONTEXT
	export VIPKV_BIN=$root/bin/vipkv VIPKV_CHECKOUT=$root VIPKV_TEST_DIR=$work XDG_CONFIG_HOME=$work/config
	export no_proxy=127.0.0.1,localhost${no_proxy:+,$no_proxy} # for the stock gRPC clients
	demo demo 3
	[ "$action" = test ] || return 0
	for key in level/8 m zz; do admin demo range split --tenant demo "$key"; done
	admin demo tenant role set demo user --allow member:room/
	for algorithm in EdDSA ES256 RS256; do admin demo tenant token-key create demo "$work/$algorithm.key" --algorithm "$algorithm"; done
	demo foreign 1
	admin foreign cluster authority replace
}

# balancer runs the clients, and Go's, behind HAProxy. LANGUAGE_writer adds the flags for its program to $writers.
balancer() {
	local writers=()
	if ! command -v haproxy >/dev/null; then
		[ -z "${CHAOS_REQUIRE:-}" ] || fail "haproxy is missing: install it"
		echo "SKIPPED: the test behind a load balancer needs haproxy"
		return
	fi
	for language; do "${language}_writer"; done
	go test -vet=off -count=1 -v ./chaos/suite/balancer -vipkv "$root/bin/vipkv" "${writers[@]}"
}

out=$work/dist
[ "$action" != dist ] || out=$root/bin/dist
mkdir -p "$out"
prepare() {
	step "$language: build"
	"${language}_dist"
	[[ $action != dist && $action != rates ]] || return 0
	if [ "$action" = test ] && [ -z "${ONLY:-}" ]; then
		step "$language: lint"
		"${language}_lint"
	fi
	step "$language: install into an empty project"
	"${language}_install"
}

# The languages are prepared side by side.
preparing=() prepared=yes
for language; do
	prepare >"$work/$language.log" 2>&1 &
	preparing+=($!)
done
for language; do
	wait "${preparing[0]}" || prepared=no
	preparing=("${preparing[@]:1}")
	cat "$work/$language.log"
done
[ "$prepared" = yes ] || exit 1
[ "$action" != dist ] || exit 0
if [ "$action" = rates ]; then
	. tools/clients/rates.sh
	step "build the programs"
	compare_rates "$@"
	exit
fi
if [ "$action" = test ] && [ -n "$(selected balancer)" ]; then
	step "behind a load balancer"
	balancer "$@"
fi
step "start the nodes"
clusters
for language; do
	step "$language: $action"
	"${language}_$action"
done
step "done"
