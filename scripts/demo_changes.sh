# The first part of `make demo-all`, read by demo-all.sh: three POSTs send a database's changes to a directory and to S3. After a kill -9, the
# guide's query finds the table's current rows in both.
post_example() { # with this run's addresses. A sink closes its files each second instead of twice a minute.
  local body
  body=$(sed "s/\"5544\"/\"$PGPORT\"/; s/127.0.0.1:9000/$STORE/; /\"s3.bucket.name\"/s/shop/lake/; /\"path\"/s/lake/files/
    /\"topics.regex\"/a\\    \"rotate.schedule.interval.ms\": \"1000\"," "$EXAMPLES/$1")
  printf "\$ curl http://%s/connectors --json '%s'\n" "$REST" "$body"
  curl -sSf -o /dev/null -H 'Content-Type: application/json' --data "$body" "http://$REST/connectors" || fail "posting $1"
}
files_equal_table() {
  sql shop 'COPY packages TO STDOUT WITH (FORMAT csv, HEADER)' >table.csv
  "$PYTHON" "$ROOT/scripts/demo_changes.py" "http://$STORE" || fail "the files are not the table: $(curl -s "http://$REST/v1/connectors")"
}

say "Run 1: PostgreSQL's changes -> Parquet files in a directory and in S3"
start_postgres
fill
start_store
start changes
post_example database-to-files/source.json
post_example database-to-files/sink.json
post_example database-to-s3/sink.json
files_equal_table
CHANGES="UPDATE packages SET price = price + 0.50, section = NULL WHERE id % 10 = 0;
UPDATE packages SET id = -id WHERE id % 100 = 1;
DELETE FROM packages WHERE id % 10 = 5;
ALTER TABLE packages ADD rating int;
UPDATE packages SET rating = size % 5 WHERE id % 10 = 2"
printf '\nIn the database, followed by kill -9 of Levada:\n%s\n' "$CHANGES"
sql shop "$CHANGES"
sleep 0.5 # so that the changes are on their way
kill -KILL "$PID"; wait "$PID" 2>/dev/null || true
start changes
files_equal_table
printf '$ curl http://%s/connectors/lake/offsets\n%s\n' "$REST" "$(curl -sSf "http://$REST/connectors/lake/offsets")"
stop
end_store
end_postgres
rm -r lake # the downloaded objects
