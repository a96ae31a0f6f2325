# Captures the table orders into the topic shop.public.orders.
name: shop
config:
  connector.class: io.debezium.connector.postgresql.PostgresConnector
  topic.prefix: shop
  plugin.name: pgoutput
  publication.autocreate.mode: filtered
  table.include.list: public.orders
  database.hostname: postgres
  database.user: postgres
  database.password: levada-demo
  database.dbname: shop
