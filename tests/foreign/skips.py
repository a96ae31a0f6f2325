"""With LEVADA_STRICT_SKIPS, which CI sets, a test fails if it is skipped without being listed here."""
from collections.abc import Generator

import pytest

# The tests that may be skipped, each with the reason that it gives.
EXPECTED = {
    "test_placements.py::test_the_libraries_replace_every_built_in_connector_of_their_crates": "for make test-placements",
}


def reject_unexpected(report: pytest.TestReport | pytest.CollectReport) -> None:
    if not report.skipped:
        return

    reason = report.longrepr[2].removeprefix("Skipped: ") if isinstance(report.longrepr, tuple) else str(report.longrepr)
    if EXPECTED.get(report.nodeid) != reason:
        report.outcome = "failed"
        report.longrepr = f"The test did not run: {reason}\nProvide what it needs, or list it in tests/foreign/skips.py."


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    reject_unexpected(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    reject_unexpected(report)
    return report
