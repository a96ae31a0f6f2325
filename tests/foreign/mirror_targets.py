"""SQLite, MariaDB and MySQL as targets of `mirror.Mirror`. Each is read with its own client."""
import contextlib
import pathlib
import sqlite3

import pytest

import mariadb
import mirror


def copy_name(schema, name):
    return name if schema == "public" else f"{schema}_{name}"


class SqliteTarget(mirror.Target):
    def __init__(self, path):
        self.path = path

    def config(self):
        return {"connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "connection.url": f"jdbc:sqlite:{self.path}"}

    def read(self, schema, name):
        try:
            with contextlib.closing(sqlite3.connect(f"file:{self.path}?mode=ro", uri=True, timeout=60)) as database:
                cursor = database.execute(f"SELECT * FROM {mirror.quoted(copy_name(schema, name))}")
                return mirror.Table([column[0] for column in cursor.description], cursor.fetchall())
        except sqlite3.OperationalError:
            return None  # The file or the table does not exist yet.


class MariaDbTarget(mirror.Target):
    def __init__(self, server):
        self.server = server

    def config(self):
        return {"connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector", "connection.url": self.server.url, "connection.user": "root"}

    def read(self, schema, name):
        table = f"copy.`{copy_name(schema, name)}`"
        columns = [line.split("\t")[0] for line in self.server.sql(f"SHOW COLUMNS FROM {table}", check=False).splitlines()]
        # The prefix keeps an empty string from being an empty line.
        values = ", ".join(f"CONCAT('x', IF(CHARSET(`{column}`) = 'binary', HEX(CONCAT(`{column}`)), HEX(CONVERT(`{column}` USING utf8mb4))))"
                           for column in columns)
        try:
            lines = self.server.sql(f"SELECT {values} FROM {table}").splitlines()
        except AssertionError:
            return None  # It does not exist, or it has just been altered.
        rows = [[None if text == "NULL" else bytes.fromhex(text[1:]).decode(errors="replace") for text in line.split("\t")] for line in lines]
        return mirror.Table(columns, rows)


def sqlite_target(_server, name, directory):
    return contextlib.nullcontext(SqliteTarget(directory / f"{name}.db"))


@contextlib.contextmanager
def mariadb_target(_server, name, directory, kind=mariadb.Server):
    if not pathlib.Path(kind.program).exists():
        pytest.skip(f"{kind.program} is not installed")
    server = kind(directory / name, "--innodb-flush-log-at-trx-commit=0")
    try:
        yield MariaDbTarget(server)
    finally:
        server.stop()


def mysql_target(server, name, directory):
    return mariadb_target(server, name, directory, mariadb.MySql)


TARGETS = {"sqlite": sqlite_target, "mariadb": mariadb_target, "mysql": mysql_target}
