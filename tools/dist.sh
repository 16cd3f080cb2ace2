#!/usr/bin/env bash
# Builds the files of a release into bin/dist: an archive for each platform, a .deb for each Linux platform, and
# SHA256SUMS. It needs GNU tar and coreutils. The same commit and Go version give the same bytes.
# Usage: [VERSION=v1.2.3] dist.sh OS/ARCH...
set -euo pipefail
cd "$(dirname "$0")/.."
umask 022
export CGO_ENABLED=0 LC_ALL=C
fail() { echo "make dist: $*" >&2; exit 2; }

(($# > 0)) || fail "PLATFORMS is empty"
for platform; do
	[[ $platform =~ ^(linux|darwin)/(amd64|arm64)$ ]] ||
		fail "unknown platform $platform: choose from linux/amd64 linux/arm64 darwin/amd64 darwin/arm64"
done
version=${VERSION:-$(./tools/version.sh)}
[[ $version =~ ^v?[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.]+)?$ ]] ||
	fail "'$version' is no version such as v1.2.3: correct VERSION or cmd/vipkv/VERSION"
version=${version#v}
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work"/{out,files/completions}
build() { go build -trimpath -buildvcs=false -ldflags "-s -w -X main.buildVersion=v$version" -o "$1" ./cmd/vipkv; }

# These files are the same on all platforms.
build "$work/host"
"$work/host" completion bash >"$work/files/completions/vipkv.bash"
"$work/host" completion zsh >"$work/files/completions/_vipkv"
"$work/host" completion fish >"$work/files/completions/vipkv.fish"
./tools/dist-files.sh "$work/files"
chmod -R u=rwX,go=rX "$work/files"

for platform; do
	os=${platform%/*} arch=${platform#*/}
	name=vipkv_${version}_${os}_$arch
	echo "building $name"
	cp -R "$work/files" "$work/$name"
	GOOS=$os GOARCH=$arch build "$work/$name/vipkv"
	tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -cf - "$name" |
		gzip -n >"$work/out/$name.tar.gz"
	[ "$os" = linux ] || continue

	[ -x "$work/nfpm" ] || go build -modfile=tools/nfpm.mod -o "$work/nfpm" github.com/goreleaser/nfpm/v2/cmd/nfpm
	cp -R deploy/deb "$work/$name"
	./tools/dist-files.sh "$work/$name/deb/doc"
	chmod -R u=rwX,go=rX "$work/$name/deb/doc"
	(
		cd "$work/$name"
		for unit in vipkv.service vipkv-backup.service vipkv-backup-prune.service; do sed 's#/usr/local/#/usr/#g' "deploy/$unit" >"deb/$unit"; done
		find . -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
		VERSION=$version ARCH=$arch MAINTAINER=${MAINTAINER:-The VIPKV authors} \
			"$work/nfpm" package --config deb/nfpm.yaml --target "$work/out/vipkv_${version}_$arch.deb" >/dev/null
	)
done

(cd "$work/out" && sha256sum vipkv_* >SHA256SUMS)
mkdir -p bin
rm -rf bin/dist
mv "$work/out" bin/dist
ls -1 bin/dist/*
