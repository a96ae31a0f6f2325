# Sourced by demo-all.sh: a library and a Python plugin are installed into a running node, and form a pipeline.
say "Run 11: a C library -> topic -> a new Python plugin"
start run-plugins

cc -std=c11 -shared -fPIC -I "$ROOT/connector-api" -o libcount.so "$EXAMPLES/c-connector/connector.c"
"$LEVADA" plugins new acme --type sink >/dev/null
"$LEVADA" plugins test acme --set file=acme.test.json --read 'cat acme.test.json' || fail "the conformance suite"
for plugin in libcount.so acme; do
  "$LEVADA" plugins install "$plugin" --url "http://$REST" || fail "installing $plugin"
done

configure() { # configure NAME JSON
  curl -sSf -o /dev/null -X PUT -H 'Content-Type: application/json' --data "$2" "http://$REST/connectors/$1/config" || fail "creating $1"
}
configure count '{"connector.class": "c.Count", "topic": "numbers", "count": "1000"}'
configure acme '{"connector.class": "acme.Sink", "topics": "numbers", "file": "numbers.json"}'

END=$((SECONDS + 60))
until seq -f '"%g"' 1000 | cmp -s - numbers.json; do
  [ $SECONDS -lt $END ] || fail "the Python sink has not written the library's 1000 numbers"
  sleep 0.1
done
echo "the Python sink has the library's 1000 numbers; its code is $DEMO/acme/main.py"
stop
