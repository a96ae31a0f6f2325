# Part of `make demo-all`, read by demo-all.sh: the topic that was captured from PostgreSQL goes to S3 as Parquet files by
# day, and DuckDB finds in them the rows that the table had; requests to a webhook become a topic, which goes on to a server.
HOOK=127.0.0.1:$(free_port)
BACK=127.0.0.1:$(free_port)

say "Run 6: PostgreSQL's topic -> S3 as Parquet by day"
start_store
start run3
for done in shop copy; do curl -sf -o /dev/null -X DELETE "http://$REST/connectors/$done" || fail "removing $done"; done # their databases are gone
T0=$(now)
# Each change becomes a row; the last one of an id counts, unless it is a deletion.
connector lake "\"connector.class\": \"io.confluent.connect.s3.S3SinkConnector\", \"tasks.max\": \"1\", \"topics\": \"shop.public.packages\",
  \"s3.bucket.name\": \"lake\", \"store.url\": \"http://$STORE\", \"aws.access.key.id\": \"demo\", \"aws.secret.access.key\": \"secret\",
  \"format.class\": \"io.confluent.connect.s3.format.parquet.ParquetFormat\", \"parquet.codec\": \"zstd\", \"native.types\": \"true\",
  \"partitioner.class\": \"io.confluent.connect.storage.partitioner.DailyPartitioner\", \"timezone\": \"UTC\", \"locale\": \"en\",
  \"timestamp.extractor\": \"Record\", \"flush.size\": \"100000\", \"rotate.schedule.interval.ms\": \"1000\",
  \"transforms\": \"row,place\", \"transforms.row.type\": \"io.debezium.transforms.ExtractNewRecordState\",
  \"transforms.row.delete.tombstone.handling.mode\": \"rewrite\",
  \"transforms.place.type\": \"org.apache.kafka.connect.transforms.InsertField\$Value\", \"transforms.place.offset.field\": \"__offset\""
"$PYTHON" "$ROOT/scripts/demo_s3.py" "http://$STORE" count "$TABLE" || fail "the files are not the table: $(curl -s "http://$REST/v1/connectors")"
printf 'after %s s, peak memory %s MB\n' "$(awk "BEGIN {printf \"%.1f\", $(now) - $T0}")" "$(peak_memory)"

say "Run 7: webhook -> topic -> HTTP"
for example in webhook sink; do
  sed "s/127.0.0.1:8090/$HOOK/; s/127.0.0.1:8091/$BACK/" "$EXAMPLES/http/$example.json" |
    curl -sSf -o /dev/null -H 'Content-Type: application/json' --data @- "http://$REST/connectors" || fail "posting http/$example.json"
done
"$PYTHON" "$ROOT/scripts/demo_http.py" "http://$HOOK/events" "$BACK" || fail "the requests did not come through: $(curl -s "http://$REST/v1/connectors")"
stop
end_store
