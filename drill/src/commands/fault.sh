#!/bin/sh
# Runs the command $1, and the command $2 after $DRILL_SECONDS or when standard input closes, as it does when the drill
# dies. Prints the exit status of the first, and exits with that of the second. Each may take $3 seconds.
# Signals are caught instead of ignored, because servers that the commands start would go on ignoring them.
trap : HUP INT TERM PIPE
timeout -k 5 "$3" sh -c "$1" </dev/null >&2
echo "$?"
timeout "$DRILL_SECONDS" cat >/dev/null
timeout -k 5 "$3" sh -c "$2" </dev/null >&2
