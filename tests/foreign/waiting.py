"""The one way in which a test waits for a connector after it has created, changed, resumed or restarted it."""
from collections.abc import Callable
from typing import Any

import connect
import levada

Health = dict[str, Any]


def wait_for_health(rest: connect.Connect, name: str, *states: str, where: Callable[[Health], object] | None = None,
                    timeout: float = 120) -> Health:
    """Waits until the health describes the stored configuration, is one of `states`, and satisfies `where`.

    Without `states`, it waits for HEALTHY. It returns that very response, so assert on it instead of reading the health again.
    A paused connector, a failed instance and an older worker name no revision; then only a known change is waited for.
    """
    path, wanted = f"/connectors/{connect.quoted(name)}", states or ("HEALTHY",)
    last: object = None

    def reached() -> Health | None:
        nonlocal last
        stored = rest.get(path)
        last = response = rest.get(f"/v1{path}/health")
        if stored.status != 200 or response.status != 200:
            return None

        health: Health = response.body
        revision = stored.headers.get("ETag", "").strip('"')
        if health.get("is_changing") or health.get("revision") not in (None, revision):
            return None
        return health if health["health"] in wanted and (where is None or where(health)) else None

    found: Health = levada.wait_for(reached, timeout, lambda: f"{name} is {' or '.join(wanted)} with its stored configuration: {last}")
    return found


def kinds(health: Health) -> list[str]:
    """The kind of each cause and finding."""
    return [problem["diagnostic"]["kind"]["name"] for problem in health["problems"]]
