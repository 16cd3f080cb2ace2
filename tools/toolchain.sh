#!/bin/sh
# Pebble's dependency cockroachdb/swiss uses internals of Go's runtime, and does not compile with versions that it does not know.
# If the installed Go is one of them, this prints a value for GOTOOLCHAIN, with which Go fetches an older version by itself.
# Before raising too_new, check that petermattis/goid supports that version too.
too_new=28
supported=go1.27.5

if ! installed=$(go env GOVERSION); then
	echo "VIPKV needs Go 1.27: install it, and put it on PATH." >&2
	exit 1
fi
minor=${installed#*go1.}
[ "${minor%%[!0-9]*}" -ge $too_new ] || exit 0
case $(go env GOTOOLCHAIN) in
*auto) GOTOOLCHAIN=$supported go version >/dev/null && echo $supported && exit 0 ;;
esac
echo "VIPKV does not compile with $installed. Install Go 1.27, or let Go download it: export GOTOOLCHAIN=$supported" >&2
exit 1
