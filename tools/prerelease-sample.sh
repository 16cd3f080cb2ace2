#!/usr/bin/env bash
# prerelease-sample.sh writes cmd/vipkv/testdata/bea3461.tar.gz: the keyfile, the credentials and the data directory of
# a one-node cluster of commit bea3461, which later builds must recognise and refuse.
set -euo pipefail
cd "$(dirname "$0")/.."
out=$PWD/cmd/vipkv/testdata/bea3461.tar.gz
work=$(mktemp -d)
trap 'jobs -p | xargs -r kill; wait; rm -rf "$work"' EXIT
tools/checkout.sh "$work/source" bea3461
go build -C "$work/source" -o "$work/vipkv" ./cmd/vipkv
cd "$work"
./vipkv keyfile create keyfile
./vipkv start --data data --keyfile keyfile --admin-credential-out admin.credential \
	--listen 127.0.0.1:0 --listen-peer 127.0.0.1:0 --listen-http 127.0.0.1:0 2>log &
node=$!
until [ -s admin.credential ]; do
	kill -0 "$node" || { cat log >&2; exit 1; }
	sleep 0.2
done
VIPKV_ENDPOINTS=$(grep -oE 'client=[0-9.:]+' log | head -1 | cut -d= -f2)
export VIPKV_ENDPOINTS
./vipkv --credential @admin.credential tenant create shop | grep -oE 'vipkv1_[0-9A-Za-z_]+' | head -1 >shop.credential
./vipkv --credential @shop.credential kv put colour blue
./vipkv --credential @shop.credential stream append orders first
kill "$node"
wait "$node"
tar -czf "$out" --owner=0 --group=0 --numeric-owner keyfile admin.credential shop.credential data
