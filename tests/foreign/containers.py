"""Runs what a container would run as a plain process on a loopback address, since the tests have no container engine.

Command, environment and files are used as given, with two substitutions: 0.0.0.0 becomes the container's own loopback address, and
mount paths move below its directory. Host names stay as they are. Each process has a mount namespace of its own, in which the C library
resolves names from the network's hosts file and nothing else."""
import dataclasses
import itertools
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess

import pytest
import requests

import levada

_HOSTS_BYTES = 8192
_NUMBERS = itertools.count(1)


def image_defaults():
    """ENTRYPOINT, CMD and ENV of the Dockerfile."""
    lines = (levada.ROOT / "Dockerfile").read_text().replace("\\\n", " ").splitlines()
    last = dict(line.split(" ", 1) for line in lines if re.match(r"[A-Z]+ ", line))
    return json.loads(last["ENTRYPOINT"]), json.loads(last["CMD"]), dict(pair.split("=", 1) for pair in shlex.split(last["ENV"]))


@dataclasses.dataclass
class Spec:
    """`volumes` maps mount paths to volume names, and `files` maps mount paths to {relative path: bytes}, or to bytes for one file."""

    name: str
    host_names: list
    command: list
    environment: dict
    volumes: dict = dataclasses.field(default_factory=dict)
    files: dict = dataclasses.field(default_factory=dict)


class Network:
    """Names and volumes that containers share."""

    def __init__(self, directory):
        if os.geteuid() != 0 or subprocess.run(["unshare", "--mount", "true"], check=False).returncode != 0:
            pytest.skip("needs root: it creates mount namespaces")
        self.directory, self.containers = pathlib.Path(directory), {}
        (self.directory / "bin").mkdir(parents=True)
        (self.directory / "bin/levada").symlink_to(levada.BINARY.resolve())
        (self.directory / "nsswitch.conf").write_text("passwd: files\ngroup: files\nhosts: files\n")
        (self.directory / "hosts").touch()
        self.publish()

    def publish(self):
        """Gives names to the running containers. One write of a fixed size, so that no reader finds the file empty."""
        lines = ["127.0.0.1 localhost"]
        lines += [f"{each.ip} {name}" for each in self.containers.values() if each.ip for name in each.spec.host_names]
        with open(self.directory / "hosts", "r+b", buffering=0) as hosts:
            hosts.write("\n".join([*lines, ""]).encode().ljust(_HOSTS_BYTES, b"\n"))

    def inside(self, *command):
        """The command line that runs `command` with this network's names. It ends with the test run."""
        script = 'mount --bind "$0/hosts" /etc/hosts && mount --bind "$0/nsswitch.conf" /etc/nsswitch.conf && exec setpriv --pdeathsig=KILL "$@"'
        return ["unshare", "--mount", "sh", "-c", script, str(self.directory), *map(str, command)]

    def environment(self):
        path = [self.directory / "bin", levada.TOOLS / "seaweedfs/bin", os.environ["PATH"]]
        return {"PATH": ":".join(map(str, path)), "HOME": str(self.directory), "RESOLV_MULTI": "on", "AWS_EC2_METADATA_DISABLED": "true"}

    def add(self, spec):
        self.containers[spec.name] = Container(self, spec)
        return self.containers[spec.name]

    def logs(self):
        return "\n".join(f"--- {name}\n{each.log_tail()}" for name, each in self.containers.items())

    def end(self):
        for container in self.containers.values():
            if container.process:
                container.kill()


class Container:
    """Gets a new address and fresh files at each start, and keeps its volumes."""

    def __init__(self, network, spec):
        self.network, self.spec = network, spec
        self.root, self.log_path = network.directory / spec.name, network.directory / f"{spec.name}.log"
        self.ip = self.process = None

    def localize(self, text):
        mounts = "|".join(map(re.escape, [*self.spec.volumes, *self.spec.files])) or "(?!)"
        text = re.sub(rf"(?<![\w./-])(?:{mounts})(?![\w.-])", lambda path: f"{self.root}{path[0]}", text)
        return text.replace("0.0.0.0", self.ip)

    def create(self):
        """Assigns the address and lays out the files."""
        pid = os.getpid()
        self.ip = f"127.{(pid >> 8) % 254 + 1}.{pid % 256}.{next(_NUMBERS) % 254 + 1}"
        shutil.rmtree(self.root, ignore_errors=True)
        self.root.mkdir()
        for mount, name in self.spec.volumes.items():
            volume = self.network.directory / "volumes" / name
            volume.mkdir(parents=True, exist_ok=True)
            self._path(mount).symlink_to(volume)
        for mount, content in self.spec.files.items():
            if isinstance(content, bytes):
                self._path(mount).write_text(self.localize(content.decode()))
                continue
            self._path(mount).mkdir(exist_ok=True)
            for name, data in content.items():
                self._path(f"{mount}/{name}").write_text(self.localize(data.decode()))
        self.network.publish()

    def _path(self, inside):
        path = self.root / inside.lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        return path

    def _arguments(self, command):
        environment = self.network.environment() | {key: self.localize(value) for key, value in self.spec.environment.items()}
        return {"args": self.network.inside(*map(self.localize, command)), "env": environment, "cwd": self.root}

    def start(self):
        self.create()
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(**self._arguments(self.spec.command), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        return self

    def execute(self, *command):
        """Like `docker exec`."""
        return subprocess.run(**self._arguments(command), input="", capture_output=True, text=True, timeout=60, check=False)

    def get(self, path, scheme="http", port=8083):
        """The response, or None. Like a kubelet, it connects to the address and does not verify the certificate."""
        assert self.process.poll() is None, f"{self.spec.name} has exited\n{self.log_tail()}"
        try:
            with requests.Session() as session:
                session.trust_env = False
                return session.get(f"{scheme}://{self.ip}:{port}{path}", timeout=10, verify=False)
        except requests.RequestException:
            return None

    def stop(self):
        """SIGTERM, which must end it cleanly."""
        self.process.terminate()
        assert self.process.wait(60) == 0, self.log_tail()
        self.kill()

    def kill(self):
        self.process.kill()
        self.process.wait(10)
        self.ip = self.process = None
        self.network.publish()

    def wipe(self):
        for name in self.spec.volumes.values():
            shutil.rmtree(self.network.directory / "volumes" / name)

    def log_tail(self):
        return "\n".join(self.log_path.read_text(errors="replace").splitlines()[-25:]) if self.log_path.exists() else "(no log)"
