#!/usr/bin/env bash
# Prints the licences and notices of all other code that vipkv links on Linux or macOS. It fails if a module has none.
set -euo pipefail
cd "$(dirname "$0")/.."
export CGO_ENABLED=0 LC_ALL=C
shopt -s nullglob nocaseglob

# folders prints the module, its version, and the folders of the module and of the package, for each linked package.
folders() {
	for os in linux darwin; do
		GOOS=$os GOARCH=amd64 go list -deps -f \
			'{{with .Module}}{{if not .Main}}{{.Path}}|{{.Version}}|{{.Dir}}|{{$.Dir}}{{end}}{{end}}' ./cmd/vipkv || return
	done
}
packages=$(folders | sort -u)

section() { printf '\n==== %s\n\n' "$1" && cat "$2"; }
echo "VIPKV contains the following software, unchanged. To get the source of a module, also of those under the"
echo "Mozilla Public License, run: go mod download -json MODULE@VERSION"
# Some distributions move the licence out of GOROOT. The Go project's modules have the same one.
section "Go's runtime and standard library: LICENSE" "$(go list -m -f '{{.Dir}}' golang.org/x/sys)/LICENSE"
printed=
while IFS='|' read -r module version root dir; do
	found=no
	while ((${#dir} >= ${#root})); do
		for file in "$dir"/{licen[cs]e,unlicense,copying,notice,patents}*; do
			[[ -f $file && $file != *.go ]] || continue
			found=yes
			[[ $printed != *"|$file|"* ]] || continue
			printed+="|$file|"
			section "$module@$version: ${file#"$root"/}" "$file"
		done
		dir=${dir%/*}
	done
	[ $found = yes ] || { echo "notices: $module has no licence file" >&2; exit 1; }
done <<<"$packages"
