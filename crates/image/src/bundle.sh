#!/bin/sh
# Extracts and launches the embedded image. Takes the launch script's arguments and variables.
set -eu
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
tail -c +@OFFSET@ "$0" | tar -x -f - -C "$directory"
sh "$directory"/@NAME@-launch-tdx.sh "$@" <&0 &
guest=$!
trap 'kill "$guest"' HUP INT TERM
status=0
# A signal interrupts `wait` before the guest exits, so keep waiting.
while kill -0 "$guest" 2>/dev/null; do
    wait "$guest" && status=0 || status=$?
done
exit "$status"
# The image follows.
