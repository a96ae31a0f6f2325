"""A bank whose total never changes, for `mirror.consistency`. Its money lies in two tables with a key and one without."""
import concurrent.futures
import contextlib
import dataclasses
import random
import sqlite3
import threading
from collections.abc import Callable, Iterator
from typing import Any

import levada

TOTAL = 2000
NAMES = ("checking", "savings", "cash")
ACCOUNTS = ", ".join(f"({number}, 100)" for number in range(10))
SETUP = [*(f"CREATE TABLE {name} (id int PRIMARY KEY, n int); INSERT INTO {name} VALUES {ACCOUNTS}" for name in NAMES[:2]),
         "CREATE TABLE cash (id int, n int); INSERT INTO cash VALUES (-1, 0)"]
SUM = " + ".join(f"(SELECT sum(n) FROM {name})" for name in NAMES)
IN_STEP = "SELECT count(*) FROM levada_consistency WHERE in_step AND (" + " OR ".join(f"source_table LIKE '%.{name}'" for name in NAMES) + ")"


def query(target: Any, text: str) -> list[Any]:
    """The rows of one statement in any SQL target."""
    if hasattr(target, "database"):
        return list(target.database.sql(text) or [])
    if hasattr(target, "server"):
        return [line.split("\t") for line in target.server.sql(f"USE copy; {text}").splitlines()]
    with contextlib.closing(sqlite3.connect(target.path, timeout=60)) as database:
        return database.execute(text).fetchall()


@contextlib.contextmanager
def repeating(*actions: Callable[[], object]) -> Iterator[None]:
    """Repeats each action on a thread of its own."""
    stop = threading.Event()

    def repeat(action: Callable[[], object]) -> None:
        while not stop.wait(0.01):
            action()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = [pool.submit(repeat, action) for action in actions]
        try:
            yield
        finally:
            stop.set()
        for thread in running:
            thread.result()


@dataclasses.dataclass
class Read:
    """What one snapshot of the target has shown."""

    total: int
    tables_in_step: int
    cut: int


class Bank:
    def __init__(self, pipe: Any) -> None:
        self.pipe = pipe
        self.reads: list[Read] = []

    def transfer(self) -> None:
        def one() -> str:
            amount = random.randrange(1, 50)
            return f"""BEGIN; UPDATE checking SET n = n - {3 * amount} WHERE id = {random.randrange(10)};
                UPDATE savings SET n = n + {amount} WHERE id = {random.randrange(10)};
                UPDATE cash SET n = n + {amount} WHERE id = -1; INSERT INTO cash (id, n) VALUES (0, {amount}); COMMIT"""

        self.pipe.source.sql(one(), one(), one())

    def read(self) -> None:
        [row] = query(self.pipe.target, f"SELECT {SUM}, ({IN_STEP}), (SELECT cut_offset FROM levada_position)")
        self.reads.append(Read(*map(int, row)))

    def wait_for_cuts(self, count: int = 5) -> None:
        """Until the reader has seen further states with all tables in step."""
        start = len(self.reads)
        levada.wait_for(lambda: len({read.cut for read in self.reads[start:] if read.tables_in_step == len(NAMES)}) > count, 120,
                        lambda: self.pipe.describe({"last read": self.reads[-1:]}))

    @contextlib.contextmanager
    def busy(self, *, may_leave: bool = False) -> Iterator["Bank"]:
        """Transfers and reads meanwhile, and then checks every read."""
        with repeating(self.transfer, self.transfer, self.read):
            self.wait_for_cuts()
            yield self
            self.wait_for_cuts()
        in_step = [read for read in self.reads if read.tables_in_step == len(NAMES)]
        assert may_leave or len(in_step) == len(self.reads), self.pipe.describe({})
        assert {read.total for read in in_step} == {TOTAL}
        assert [read.cut for read in self.reads] == sorted(read.cut for read in self.reads)
        self.pipe.wait_until_equal(NAMES)
