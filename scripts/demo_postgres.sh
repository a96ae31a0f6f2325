# Part of `make demo-all`, read by demo-all.sh: the package index as a table of one PostgreSQL database is captured,
# changed while it is captured, and arrives in a second database; both tables are compared in SQL.

connector() { # connector NAME JSON-MEMBERS: posts them with what both connectors have
  curl -sSf -o /dev/null -H 'Content-Type: application/json' "http://$REST/connectors" --data "{\"name\": \"$1\", \"config\": {$2,
    \"key.converter\": \"org.apache.kafka.connect.json.JsonConverter\", \"value.converter\": \"org.apache.kafka.connect.json.JsonConverter\"}}" ||
    fail "posting $1"
}

copy_packages() { # the connectors shop and copy
  connector shop "\"connector.class\": \"io.debezium.connector.postgresql.PostgresConnector\", \"tasks.max\": \"1\", \"topic.prefix\": \"shop\",
    \"plugin.name\": \"pgoutput\", \"publication.autocreate.mode\": \"filtered\", \"table.include.list\": \"public.packages\",
    \"database.hostname\": \"127.0.0.1\", \"database.port\": \"$PGPORT\", \"database.user\": \"postgres\", \"database.dbname\": \"shop\""
  connector copy "\"connector.class\": \"io.debezium.connector.jdbc.JdbcSinkConnector\", \"tasks.max\": \"1\", \"topics\": \"shop.public.packages\",
    \"connection.url\": \"jdbc:postgresql://127.0.0.1:$PGPORT/copy\", \"connection.username\": \"postgres\",
    \"collection.name.format\": \"\${source.table}\", \"insert.mode\": \"upsert\", \"primary.key.mode\": \"record_key\",
    \"delete.enabled\": \"true\", \"schema.evolution\": \"basic\""
}

# Rows and a checksum over all values of a database's table, in an order that both have.
summary() {
  sql "$1" "SELECT count(*) || ' rows, checksum ' || coalesce(md5(string_agg(md5(t::text), '' ORDER BY id)), 'none') FROM (SELECT $2 FROM packages) t" 2>/dev/null
}

arrives() { # arrives COLUMNS: until the copy equals the original
  local end=$((SECONDS + 300)) want rows
  rows=$(sql shop 'SELECT count(*) FROM packages')
  until [ "$(sql copy 'SELECT count(*) FROM packages' 2>/dev/null)" = "$rows" ]; do # the checksum costs more than the copy
    [ $SECONDS -lt $end ] || break
    sleep 0.05
  done
  T1=$(now)
  want=$(summary shop "$1")
  until [ "$(summary copy "$1")" = "$want" ]; do
    [ $SECONDS -lt $end ] || fail "the copy has $(summary copy "$1") of $want after 300 s: $(curl -s "http://$REST/v1/connectors")"
    kill -0 "$PID" 2>/dev/null || fail "the daemon died"
    sleep 0.1
  done
  printf '%s in both databases\n' "$want"
}

route_orders() { # the topics must hold the rows and values that SQL computes
  local end=$((SECONDS + 120)) country want
  sql shop "CREATE TABLE orders (id int PRIMARY KEY, country text NOT NULL, amount numeric(10, 2) NOT NULL, tax numeric(10, 2) NOT NULL);
    INSERT INTO orders SELECT n, (ARRAY['DE', 'FR', 'US'])[1 + n % 3], n * 7919 % 20000 / 100.0, n % 1900 / 100.0 FROM generate_series(1, 3000) n"
  grep -E '"transforms\.[a-z]+\.(condition|fields\.net|topic)"' "$EXAMPLES/postgres/big-orders.json"
  sed "s/\"5544\"/\"$PGPORT\"/" "$EXAMPLES/postgres/big-orders.json" |
    curl -sSf -o /dev/null -H 'Content-Type: application/json' --data @- "http://$REST/connectors" || fail "posting postgres/big-orders.json"
  for country in DE FR US; do
    want=$(sql shop "SELECT id || ' ' || amount - tax FROM orders WHERE amount > 100 AND country = '$country' ORDER BY id")
    until [ "$("$LEVADA" consume "orders.$country" --url "http://$REST" --bootstrap "$KAFKA" --format '%v\n' 2>/dev/null |
      sed -E 's/.*"id":([0-9]+).*"net":([0-9.]+).*/\1 \2/' | sort -n)" = "$want" ]; do
      [ $SECONDS -lt $end ] || fail "orders.$country differs from what SQL computes: $(curl -s "http://$REST/v1/connectors")"
      sleep 0.1
    done
    printf 'orders.%s: %s of 3000 orders, with the net amounts that SQL computes\n' "$country" "$(wc -l <<<"$want")"
  done
  curl -sf -o /dev/null -X DELETE "http://$REST/connectors/big-orders" || fail "deleting big-orders"
}

say "Run 5: PostgreSQL -> topic -> PostgreSQL"
start_postgres
fill
ROWS=$(sql shop 'SELECT count(*) FROM packages')
start run3
T0=$(now)
copy_packages
COLUMNS_NOW='id, package, version, section, size, price, fields, seen'
arrives "$COLUMNS_NOW"
printf 'snapshot: %s rows in %s s, %s rows/s, peak memory %s MB\n' "$ROWS" "$(awk "BEGIN {printf \"%.2f\", $T1 - $T0}")" \
  "$(awk "BEGIN {printf \"%.0f\", $ROWS / ($T1 - $T0)}")" "$(peak_memory)"
sql shop "INSERT INTO packages (package, version, size) SELECT 'new-' || n, n::text, n FROM generate_series(1, 2000) n"
sql shop "UPDATE packages SET price = price + 1, fields = fields || '{\"updated\": true}' WHERE id % 10 = 0"
sql shop 'DELETE FROM packages WHERE id % 10 = 5'
sql shop "ALTER TABLE packages ADD COLUMN rating double precision"
sql shop 'UPDATE packages SET rating = size / 7.0 WHERE id % 10 = 1'
printf 'changed while it runs: rows inserted, updated, deleted, and a column added\n'
arrives "$COLUMNS_NOW, rating"
kill -KILL "$PID"; wait "$PID" 2>/dev/null || true
sql shop "UPDATE packages SET seen = now() WHERE id % 10 = 2"
start run3
printf 'killed with kill -9, changed meanwhile, started again\n'
arrives "$COLUMNS_NOW, rating"
TABLE=$(sql shop "SELECT count(*) || ' ' || sum(size) FROM packages") # for the runs with S3 and Iceberg

say "Run 5, continued: orders filtered and routed by expressions"
route_orders
stop
end_postgres
