#!/usr/bin/env bash
# Builds the container image from deploy/Containerfile. Nothing is pulled from a registry.
# Usage: [ENGINE=docker] [GOARCH=arm64] [CA_BUNDLE=FILE] image.sh [NAME:TAG]
set -euo pipefail
cd "$(dirname "$0")/.."
fail() { echo "make image: $*" >&2; exit 2; }

engine=${ENGINE:-$(command -v podman || command -v docker)} || fail "neither podman nor docker is on PATH"
bundle=${CA_BUNDLE:-}
for file in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/cert.pem; do
	[ -n "$bundle" ] || [ ! -s "$file" ] || bundle=$file
done
[ -s "$bundle" ] || fail "found no certificates of public authorities: install ca-certificates, or set CA_BUNDLE"

context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
umask 022
mkdir "$context/empty"
install -m 0644 "$bundle" "$context/ca-certificates.crt"
mkdir "$context/licences"
install -m 0644 LICENSE "$context/licences"
./tools/notices.sh >"$context/licences/THIRD-PARTY-NOTICES"
arch=$(go env GOARCH)
CGO_ENABLED=0 GOOS=linux go build -trimpath -buildvcs=false -ldflags "-s -w -X main.buildVersion=$(./tools/version.sh)" \
	-o "$context/vipkv" ./cmd/vipkv
"$engine" build --platform "linux/$arch" -f deploy/Containerfile -t "${1:-vipkv:latest}" "$context"
