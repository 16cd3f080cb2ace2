#!/usr/bin/env bash
# Runs bin/chat on a demo in the directory $1, until Ctrl-C. $ASSISTANT is the assistant's command.
set -euo pipefail
mkdir -p "$1"
events="$1/events.json"
: >"$events"
# With job control, Ctrl-C reaches the chat but not the demo, which must outlive it.
set -m
bin/vipkv demo --data "$1" --json </dev/null >"$events" &
demo=$!
set +m
trap 'kill "$demo" 2>/dev/null; wait' EXIT
until endpoints=$(sed -n 's/.*"endpoints": *\[\([^]]*\)\].*/\1/p' "$events" | tr -d '" ') && [ -n "$endpoints" ]; do
	kill -0 "$demo" 2>/dev/null || exit 1
	sleep 0.2
done
# field prints a text or a boolean of the line with which the demo said that it is ready.
field() { sed -n '1s/.*"'"$1"'": *"\{0,1\}\([^",}]*\).*/\1/p' "$events"; }
if [ "$(field upgrade_waits)" = true ]; then
	echo "An older release made the cluster in $1. The chat needs conversations, so its upgrade is finished now."
	bin/vipkv upgrade finish --yes --endpoints "$endpoints" --credential "@$1/admin.credential"
fi
echo "Kill any of the nodes $(sed -n 's/.*"pids": *\[\([^]]*\)\].*/\1/p' "$events") with kill -9: the chat goes on."
echo "Watch the cluster in its console: $(field console)"
if [ -n "$(field context)" ]; then
	echo "Or in another terminal: bin/vipkv status --context $(field context)"
fi
# The console and the context have the credential of the tenant demo, so that is the first workspace.
echo "The console's pages Streams and Inbox show the workspace demo."
pid=$(sed -n '1s/.*"pids": *\[ *\([0-9]*\).*/\1/p' "$events")
VIPKV_CONSOLE_LINK=$(field console) bin/chat -node-pid "${pid:-0}" \
	-tenants demo,acme,globex -endpoints "$endpoints" -admin-credential "$1/admin.credential" -assistant "${ASSISTANT:-}"
