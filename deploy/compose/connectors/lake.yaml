# Writes each change as a row of a Parquet file. For each id, the row with the highest __offset is the current one.
name: lake
config:
  connector.class: io.confluent.connect.s3.S3SinkConnector
  topics: shop.public.orders
  s3.bucket.name: lake
  store.url: http://s3:8333
  aws.access.key.id: levada
  aws.secret.access.key: levada-demo
  format.class: io.confluent.connect.s3.format.parquet.ParquetFormat
  parquet.codec: zstd
  native.types: true
  flush.size: 100000
  rotate.schedule.interval.ms: 5000
  timezone: UTC
  transforms: row,offset
  transforms.row.type: io.debezium.transforms.ExtractNewRecordState
  transforms.row.delete.tombstone.handling.mode: rewrite
  transforms.offset.type: org.apache.kafka.connect.transforms.InsertField$Value
  transforms.offset.offset.field: __offset
