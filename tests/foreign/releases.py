"""Binaries of earlier releases, built from the repository's history."""
import contextlib
import fcntl
import pathlib
import shutil
import subprocess
from collections.abc import Iterator

import levada

DIRECTORY = levada.TOOLS / "releases"
# The release whose programs must keep working, and from which a rolling upgrade is possible.
LATEST = "bfcf2e75"


def binary(commit: str, *, optimized: bool = False, feature: str = "") -> pathlib.Path:
    """Builds the release, unless its binary is already there. An `optimized` one has all connectors, for benchmarks.

    Any other has the file connectors, and those of the Cargo `feature`.
    """
    path = DIRECTORY / f"levada-{commit}{'-optimized' if optimized else ''}{feature and '-'}{feature}"

    with _turn():
        if not path.exists():
            # Most upgrade tests need only the broker, the worker and the file connectors.
            selection = ["-p", "levada", "--bin", "levada", "--release" if optimized else "--no-default-features", f"--features={feature}"]
            (_build(commit, selection) / ("release/levada" if optimized else "debug/levada")).rename(path)

    return path


@contextlib.contextmanager
def _turn() -> Iterator[None]:
    """All releases share one build directory, so parallel tests take turns."""
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    with (DIRECTORY / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _build(commit: str, selection: list[str]) -> pathlib.Path:
    """Returns Cargo's target directory."""
    source = DIRECTORY / "source"
    shutil.rmtree(source, ignore_errors=True)
    source.mkdir()

    # With the files' original times, Cargo would take the previous release's crates for up to date.
    archive = subprocess.run(["git", "archive", commit], cwd=levada.ROOT, capture_output=True, check=True)
    subprocess.run(["tar", "-xm"], input=archive.stdout, cwd=source, check=True)

    target = DIRECTORY / "target"
    settings = ["--config", "profile.dev.debug=false", "--config", "build.incremental=false"]
    subprocess.run(["cargo", "build", "--locked", *selection, *settings, "--target-dir", target], cwd=source, check=True)

    return target
