"""The CPU time and the wake-ups of threads. A node's busiest thread limits the cores that a job can use."""
import contextlib
import pathlib
import re
import threading
from collections.abc import Iterator
from typing import Any

from measure import TICKS

SAMPLE_SECONDS = 0.1


class ThreadTimes:
    """The CPU seconds that each thread has used since this object was created."""

    def __init__(self, node: Any) -> None:
        self.node = node
        self.names: dict[str, str] = {}
        self.seconds: dict[str, float] = {}

        self.sample()
        self.before = dict(self.seconds)

    def sample(self) -> None:
        for pid in [self.node.pid, *self.node.children()]:
            # A process or a thread may end at any moment.
            with contextlib.suppress(OSError):
                for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
                    with contextlib.suppress(OSError):
                        self._read(thread)

    def _read(self, thread: pathlib.Path) -> None:
        head, rest = (thread / "stat").read_text().rsplit(")", 1)
        fields = rest.split()
        self.names[thread.name] = head.split("(", 1)[1]
        self.seconds[thread.name] = (int(fields[11]) + int(fields[12])) / TICKS

    def busiest(self, count: int) -> list[tuple[float, str]]:
        """The seconds and the names of the busiest threads, in descending order."""
        used = [(seconds - self.before.get(thread, 0), self.names[thread]) for thread, seconds in self.seconds.items()]
        return sorted(used, reverse=True)[:count]


def wake_ups(*pids: int) -> dict[pathlib.Path, int]:
    """How often each running thread of the processes has waited."""
    counts = {}
    for pid in pids:
        for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(OSError):
                counts[thread] = int(re.findall(r"\nvoluntary_ctxt_switches:\s+(\d+)", (thread / "status").read_text())[0])
    return counts


@contextlib.contextmanager
def sampled(node: Any) -> Iterator[ThreadTimes]:
    """Samples throughout the block, because the kernel forgets the time of a thread that has ended."""
    times = ThreadTimes(node)
    is_done = threading.Event()

    def run() -> None:
        while not is_done.wait(SAMPLE_SECONDS):
            times.sample()

    sampler = threading.Thread(target=run)
    sampler.start()
    try:
        yield times
    finally:
        is_done.set()
        sampler.join()
    times.sample()
