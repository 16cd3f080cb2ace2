#!/usr/bin/env bash
# Runs bin/chat on a demo in the directory $1, until Ctrl-C. $ASSISTANT is the assistant's command.
set -euo pipefail
mkdir -p "$1"
events="$1/events.json"
: >"$events"
# With job control, Ctrl-C reaches the chat but not the demo, which must outlive it.
set -m
bin/vipkv demo --data "$1" --json --no-context </dev/null >"$events" &
demo=$!
set +m
trap 'kill "$demo" 2>/dev/null; wait' EXIT
until endpoints=$(sed -n 's/.*"endpoints": *\[\([^]]*\)\].*/\1/p' "$events" | tr -d '" ') && [ -n "$endpoints" ]; do
	kill -0 "$demo" 2>/dev/null || exit 1
	sleep 0.2
done
echo "Kill any of the nodes $(sed -n 's/.*"pids": *\[\([^]]*\)\].*/\1/p' "$events") with kill -9: the chat goes on."
bin/chat -endpoints "$endpoints" -admin-credential "$1/admin.credential" -assistant "${ASSISTANT:-}"
