# Captures every table of the database shop into a topic, such as shop.public.orders.
name: shop
config:
  connector.class: PostgresSource
  preset: changes
  topic.prefix: shop
  database.hostname: postgres
  database.user: postgres
  database.password: levada-demo
  database.dbname: shop
  # The sample server has no certificate.
  database.sslmode: disable
