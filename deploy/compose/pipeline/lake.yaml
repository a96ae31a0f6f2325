# Writes each change as a row of a Parquet file in the bucket lake.
name: lake
config:
  connector.class: S3Sink
  preset: changes
  topics.regex: shop[.].*
  s3.bucket.name: lake
  store.url: http://s3:8333
  aws.access.key.id: levada
  aws.secret.access.key: levada-demo
  # The preset's interval is a minute.
  rotate.schedule.interval.ms: 5000
