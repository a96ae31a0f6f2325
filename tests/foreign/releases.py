"""Binaries of earlier releases, built from the repository's history."""
import fcntl
import pathlib
import shutil
import subprocess

import levada

DIRECTORY = levada.TOOLS / "releases"


def binary(commit: str, *, optimized: bool = False, feature: str = "") -> pathlib.Path:
    """Builds the release, unless its binary is already there. An `optimized` one has all connectors, for benchmarks.

    Any other has the file connectors, and those of the Cargo `feature`.
    """
    path = DIRECTORY / f"levada-{commit}{'-optimized' if optimized else ''}{feature and '-'}{feature}"
    DIRECTORY.mkdir(parents=True, exist_ok=True)

    # All releases share one build directory, so parallel tests take turns.
    with (DIRECTORY / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)

        if not path.exists():
            _build(commit, optimized, feature).rename(path)

    return path


def _build(commit: str, optimized: bool, feature: str) -> pathlib.Path:
    source = DIRECTORY / "source"
    shutil.rmtree(source, ignore_errors=True)
    source.mkdir()

    # With the files' original times, Cargo would take the previous release's crates for up to date.
    archive = subprocess.run(["git", "archive", commit], cwd=levada.ROOT, capture_output=True, check=True)
    subprocess.run(["tar", "-xm"], input=archive.stdout, cwd=source, check=True)

    # Most upgrade tests need only the broker, the worker and the file connectors.
    target = DIRECTORY / "target"
    selection = ["-p", "levada", "--bin", "levada", "--release" if optimized else "--no-default-features", f"--features={feature}"]
    settings = ["--config", "profile.dev.debug=false", "--config", "build.incremental=false"]
    subprocess.run(["cargo", "build", "--locked", *selection, *settings, "--target-dir", target], cwd=source, check=True)

    return target / ("release/levada" if optimized else "debug/levada")
