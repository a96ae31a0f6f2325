"""What the sections that compare CPU times share: a meter that hardly disturbs its work, and the line with both sides."""
import time
from collections.abc import Callable, Iterable

from measure import figure
from shape_parts import LIMIT, Node

# Returns the CPU seconds that some processes have used so far.
Clock = Callable[[], float]
# The CPU seconds of one unit of work, by the name of each side. The measured side is the first, and its peer the second.
Sides = dict[str, float]

SAMPLE_SECONDS = 0.25
QUIET_CORE_SHARE = 0.04
# A node with many tables or files may never be quiet.
BUSY_CHECK_SECONDS = 4


def cpu_of(work: Callable[[], object], *clocks: Clock) -> float:
    """The CPU seconds that the processes use together during the work."""
    return sum(cpu_of_each(work, clocks))


def cpu_of_each(work: Callable[[], object], clocks: Iterable[Clock]) -> list[float]:
    readings = [(clock, clock()) for clock in clocks]
    work()
    return [clock() - before for clock, before in readings]


def wait_quietly(node: Node, is_done: Callable[[], object], what: str) -> None:
    """Waits for a condition whose check costs the measured processes CPU. It is checked mainly when the node has nothing to do."""
    began = checked_at = time.monotonic()
    while time.monotonic() - began < LIMIT:
        share = cpu_of(lambda: time.sleep(SAMPLE_SECONDS), node.cpu_seconds) / SAMPLE_SECONDS
        if share > QUIET_CORE_SHARE and time.monotonic() - checked_at < BUSY_CHECK_SECONDS:
            continue

        if is_done():
            return
        checked_at = time.monotonic()

    raise TimeoutError(f"{what}\n{node.daemon.log_tail()}")


def run_source(node: Node, name: str, config: dict[str, str], records: int) -> None:
    """Creates a source, and waits for its records."""
    node.configure(name, config)
    wait_quietly(node, lambda: sum(node.records_by_task(name)) >= records, f"{name} has written {records} records")


def ratio(sides: Sides) -> float:
    own, peer = sides.values()
    return own / peer


def print_sides(section: str, labels: dict[str, object], sides: Sides, **more: object) -> None:
    microseconds = {f"{side}_us": round(seconds * 1e6, 2) for side, seconds in sides.items()}
    figure(section, **labels, **microseconds, ratio=round(ratio(sides), 2), **more)
