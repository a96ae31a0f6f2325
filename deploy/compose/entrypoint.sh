#!/bin/sh
# Starts the node of docker-compose.yml. A volume from before the preset `changes` keeps its stored connectors:
# the files would give its source a second replication slot, and its topic a second format.
set -eu
MARKER=/var/lib/levada/uses-changes-preset

if [ ! -d "$LEVADA_DATA_DIR/log" ]; then
  touch "$MARKER"
fi

if [ ! -e "$MARKER" ] && [ "$*" = "serve --connectors /etc/levada/connectors" ]; then
  echo "levada: this volume is from an earlier release, so it keeps its connectors, and the connector files are not applied" >&2
  set -- serve
fi
exec levada "$@"
