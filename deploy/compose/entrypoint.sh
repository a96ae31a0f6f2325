#!/bin/sh
# Starts the node of docker-compose.yml. A volume from before the preset `changes` keeps its stored connectors:
# the files would give its source a second replication slot, and its topic a second format.
set -eu
MARKER=/var/lib/levada/uses-changes-preset
FILES=/etc/levada/connectors

if [ ! -d "$LEVADA_DATA_DIR/log" ]; then
  touch "$MARKER"
fi

# Only the directory is replaced, by an empty one, because an override of the command may have further options.
if [ ! -e "$MARKER" ]; then
  for word; do
    shift
    case $word in
      "$FILES" | "$FILES/" | "--connectors=$FILES" | "--connectors=$FILES/")
        echo "levada: this volume is from an earlier release, so it keeps its connectors, and the connector files are not applied" >&2
        word=${word%%/*}$(mktemp -d)
        ;;
    esac
    set -- "$@" "$word"
  done
fi
exec levada "$@"
