"""Keeps a cache in SQLite equal to the tables of a CDC source. Both connectors need `preset=changes`."""

import json
import sqlite3
from pathlib import Path

from levada_connector import Key, Sink, SinkRecord, serve


class Cache(Sink):
    name = "example.Cache"

    file = Key(Path, "SQLite file of the cache.")

    def start(self) -> None:
        self.db = sqlite3.connect(self.file)
        self.db.execute("CREATE TABLE IF NOT EXISTS cache (source, key, row, PRIMARY KEY (source, key))")

    def write(self, records: list[SinkRecord]) -> None:
        with self.db:
            for change in (record.value for record in records):
                place = (f"{change['schema']}.{change['table']}", json.dumps(change["key"], default=str))
                if change["op"] == "truncate":
                    self.db.execute("DELETE FROM cache WHERE source = ?", place[:1])
                elif change["op"] == "delete":
                    self.db.execute("DELETE FROM cache WHERE source = ? AND key = ?", place)
                else:
                    row = json.dumps(change["row"], default=str)
                    self.db.execute("REPLACE INTO cache VALUES (?, ?, ?)", (*place, row))


if __name__ == "__main__":
    serve(Cache)
