"""A node that runs as another user than the test, as the service does."""
import contextlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

import levada

NODE_UID = 65534


@contextlib.contextmanager
def unstarted_node(external: object) -> Iterator[levada.Daemon]:
    """The parent of its directory belongs to root, and every user can reach it and run the binary in it."""
    if external:
        pytest.skip("starts its own node")
    if os.geteuid() != 0 or subprocess.run(["unshare", "--mount", "true"], check=False).returncode != 0:
        pytest.skip("needs root: it changes users, and creates mount namespaces")

    with tempfile.TemporaryDirectory(prefix="levada-service-") as name:
        root = Path(name).resolve()
        root.chmod(0o755)
        node = levada.Daemon(root / "node", binary=shutil.copy(levada.BINARY, root / "levada"), uid=NODE_UID)
        os.chown(node.directory, NODE_UID, NODE_UID)
        node.directory.chmod(0o700)
        try:
            yield node
        finally:
            if node.process:
                node.kill9()
