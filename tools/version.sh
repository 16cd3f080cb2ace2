#!/usr/bin/env bash
# Prints the version of this checkout, in the form that go install gives the same commit: its tag, or else a
# pseudo-version. "+dirty" marks changes that are not committed. Outside a git clone it prints nothing.
set -euo pipefail
cd "$(dirname "$0")/.."
[ -e .git ] && commit=$(TZ=UTC git log -1 --abbrev=12 --date=format-local:%Y%m%d%H%M%S --format=%cd-%h 2>/dev/null) || exit 0

# highest OPTION prints the highest version among the tags that the option of git tag selects.
highest() {
	git -c versionsort.suffix=- tag "$1" HEAD --sort=version:refname |
		sed -nE '/^v[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.-]+)?$/p' | tail -n 1
}

version=$(highest --points-at)
if [ -z "$version" ]; then
	base=$(highest --merged)
	case $base in
	"") version=v0.0.0-$commit ;;
	*-*) version=$base.0.$commit ;;
	*) version=${base%.*}.$((${base##*.} + 1))-0.$commit ;;
	esac
fi
[ -z "$(git status --porcelain)" ] || version+=+dirty
echo "$version"
