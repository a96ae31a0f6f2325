# Keeps the table orders in the database copy equal to the source.
name: copy
config:
  connector.class: io.debezium.connector.jdbc.JdbcSinkConnector
  topics: shop.public.orders
  connection.url: jdbc:postgresql://postgres:5432/copy
  connection.username: postgres
  connection.password: levada-demo
  collection.name.format: ${source.table}
  insert.mode: upsert
  primary.key.mode: record_key
  delete.enabled: true
  schema.evolution: basic
  exactly.once.mode: transaction
