# Part of `make demo-all`, read by demo-all.sh: the topic that was captured from PostgreSQL becomes an Iceberg table in a directory,
# across a kill -9, and PyIceberg finds in it the rows that the table had.
LAKE=$DEMO/warehouse/shop/packages

in_lake() { "$PYTHON" "$ROOT/scripts/demo_iceberg.py" "$LAKE" 2>>iceberg.log; }
caught_up() { # the group's offsets are committed after the table's
  curl -sf "http://$REST/v1/connectors/iceberg/health" | grep -Eq '"lag": ?0[,}]'
}
lake_has() { # lake_has WHAT COMMAND...: waits until the command succeeds
  local end=$((SECONDS + 300))
  until "${@:2}"; do
    [ $SECONDS -lt $end ] || fail "the Iceberg table lacks $1 after 300 s: $(curl -s "http://$REST/v1/connectors")"
    kill -0 "$PID" 2>/dev/null || fail "the daemon died"
    sleep 0.05
  done
}
has_commit() { compgen -G "$LAKE/metadata/snap-*" >/dev/null; }
is_equal() { caught_up && [ "$(in_lake)" = "$TABLE" ]; }

say "Run 8: PostgreSQL's topic -> an Iceberg table, with updates and deletes applied"
start run3
curl -sf -o /dev/null -X DELETE "http://$REST/connectors/lake" || fail "removing lake" # its store is gone
T0=$(now)
connector iceberg "\"connector.class\": \"org.apache.iceberg.connect.IcebergSinkConnector\", \"topics\": \"shop.public.packages\",
  \"iceberg.catalog.type\": \"hadoop\", \"iceberg.catalog.warehouse\": \"$DEMO/warehouse\", \"iceberg.tables\": \"shop.packages\",
  \"iceberg.tables.auto-create-enabled\": \"true\", \"iceberg.tables.evolve-schema-enabled\": \"true\",
  \"iceberg.control.commit.interval-ms\": \"500\""
lake_has "a commit" has_commit
kill -KILL "$PID"; wait "$PID" 2>/dev/null || true
printf 'killed with kill -9 at its first commit; starting again\n'
start run3
lake_has "rows of the source" is_equal
printf 'PyIceberg reads %s rows whose sizes add up to %s, as PostgreSQL had, from %s\n' "${TABLE% *}" "${TABLE#* }" "$LAKE"
printf 'after %s s with the crash, peak memory %s MB\n' "$(awk "BEGIN {printf \"%.1f\", $(now) - $T0}")" "$(peak_memory)"
stop
