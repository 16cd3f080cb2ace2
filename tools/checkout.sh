#!/usr/bin/env bash
# checkout.sh DIR [COMMIT] writes the source of a commit from this repository's history to DIR. The default is the
# latest release, with which every later build must be compatible.
set -euo pipefail
dir=${1:?usage: checkout.sh DIR [COMMIT]}
commit=${2:-2e3f98ec}
repository=$(dirname "$0")/..
if ! git -C "$repository" cat-file -e "$commit^{commit}" 2>/dev/null; then
	case $(git -C "$repository" rev-parse --is-shallow-repository 2>/dev/null) in
	true) echo "commit $commit is missing, because this clone is shallow: run git fetch --unshallow" >&2 ;;
	false) echo "this repository has no commit $commit" >&2 ;;
	*) echo "commit $commit is needed, but this is not a git repository: run the command in a clone" >&2 ;;
	esac
	exit 1
fi
mkdir -p "$dir"
git -C "$repository" archive "$commit" | tar -x -C "$dir"
