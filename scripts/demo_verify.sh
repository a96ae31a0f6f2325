# The last act of `make demo-all`, read by demo-all.sh: a row of a copy is damaged, and `levada verify` finds and repairs it.
say "Run 10: damage a row of the target, find it and repair it"
start_postgres
sql shop "CREATE TABLE packages (id int PRIMARY KEY, package text, price numeric(12, 2));
  INSERT INTO packages SELECT n, 'package-' || n, n / 4.0 FROM generate_series(1, 5000) n"
start run8
copy_packages
arrives 'id, package, price'
"$LEVADA" verify copy --url "http://$REST" || fail "the intact copy was not found equal"
printf '\nUPDATE packages SET price = 0 WHERE id = 4242, in the target only:\n'
sql copy 'UPDATE packages SET price = 0 WHERE id = 4242'
CODE=0
"$LEVADA" verify copy --show-values --url "http://$REST" || CODE=$?
[ "$CODE" = 4 ] || fail "the damaged row was not found"
printf '\nlevada verify copy --repair\n'
"$LEVADA" verify copy --repair --yes --url "http://$REST" || fail "the damaged row was not repaired"
arrives 'id, package, price'
stop
end_postgres
