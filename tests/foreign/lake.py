"""Reads back the Parquet files that an S3 sink has written from a CDC topic with one partition."""
import io

import pyarrow.parquet


class Lake:
    """Rows have `id`, `__offset` and `__deleted`. Each object is read once."""

    def __init__(self, store, bucket):
        self.store, self.bucket = store, bucket
        self.objects, self.offsets, self.latest = set(), set(), {}

    def rows(self, *columns):
        """The table that the changes so far add up to, sorted by id. Fails if a change is in two objects."""
        for page in self.store.get_paginator("list_objects_v2").paginate(Bucket=self.bucket):
            for key in {each["Key"] for each in page.get("Contents", []) if each["Key"].endswith(".parquet")} - self.objects:
                self.objects.add(key)
                body = self.store.get_object(Bucket=self.bucket, Key=key)["Body"].read()
                for row in pyarrow.parquet.read_table(io.BytesIO(body)).to_pylist():
                    assert row["__offset"] not in self.offsets, f"{key} repeats {row}"
                    self.offsets.add(row["__offset"])
                    self.latest[row["id"]] = max(row, self.latest.get(row["id"], row), key=lambda each: each["__offset"])
        return ["|".join(str(row[column]) for column in columns) for _, row in sorted(self.latest.items()) if row["__deleted"] == "false"]
