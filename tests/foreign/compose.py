"""Does with a Compose file what `docker compose up --wait` would, with this machine's programs in place of the images."""
import os
import re
import shutil
import subprocess

import yaml

import levada
import postgres
from containers import Spec, image_defaults

# The programs that images start when the file names none.
ENTRYPOINTS = {"prom/prometheus": ["prometheus"], "postgres": []}


def services(path, variables):
    """{name: service}, with variables replaced, `extends` followed, and the sources of bind mounts as absolute paths."""
    text = re.sub(r"\$\$|\$\{(\w+):\?[^}]*\}", lambda found: variables[found[1]] if found[1] else "$", path.read_text())
    document = yaml.safe_load(text)
    found = {}
    for name, service in document["services"].items():
        if "extends" in service:
            service = services(path.parent / service["extends"]["file"], variables)[service["extends"]["service"]]
        else:
            mounts = [volume.split(":")[:2] for volume in service.get("volumes", [])]
            service["mounts"] = {target: (path.parent / source).resolve() if source[0] == "." else source for source, target in mounts}
        for source in service["mounts"].values():
            assert source in document["volumes"] if isinstance(source, str) else source.exists(), source
        found[name] = service
    return found


def _spec(name, service):
    image = service["image"].split(":")[0]
    entrypoint, command, environment = image_defaults() if image == "levada" else (ENTRYPOINTS.get(image), [], {})
    command = [str(word) for word in service.get("entrypoint", entrypoint) + service.get("command", command)]
    spec = Spec(name, [name], command, environment | service.get("environment", {}))
    for target, source in service["mounts"].items():
        if isinstance(source, str):
            spec.volumes[target] = source
        elif source.is_file():
            spec.files[target] = source.read_bytes()
        else:
            spec.files[target] = {str(file.relative_to(source)): file.read_bytes() for file in source.rglob("*") if file.is_file()}
    return spec


class Project:
    """The services of a file, except for those in `without`."""

    def __init__(self, network, path, variables=None, without=()):
        self.network = network
        self.services = {name: service for name, service in services(levada.ROOT / path, variables).items() if name not in without}

    def __getitem__(self, name):
        return self.network.containers[name]

    def up(self):
        for name in self.services:
            self._start(name)
        for name in self.services:
            self.wait_until_healthy(name)
        return self

    def _start(self, name):
        if name in self.network.containers:
            return
        service = self.services[name]
        for other, needs in service.get("depends_on", {}).items():
            self._start(other)
            if needs["condition"] == "service_completed_successfully":
                assert self[other].process.wait(120) == 0, self.network.logs()
            self.wait_until_healthy(other)
        container = self.network.add(_spec(name, service))
        if service["image"].startswith("postgres:"):
            self._start_postgres(container)
        else:
            container.start()

    def _start_postgres(self, container):
        """What the image's entrypoint script does."""
        spec, (data,) = container.spec, container.spec.volumes
        spec.environment |= {"PATH": f"{postgres.BIN}:{os.environ['PATH']}", "PGDATA": data, "PGUSER": "postgres",
                             "PGPASSWORD": spec.environment["POSTGRES_PASSWORD"]}
        container.create()
        (container.root / "password").write_text(spec.environment["POSTGRES_PASSWORD"])
        shutil.chown(container.localize(data), "postgres")
        # A change of user clears the signal that ends a process with the test run.
        as_postgres = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--pdeathsig=KILL"]
        container.execute(*as_postgres, "initdb", "--no-sync", "--auth=scram-sha-256", "--pwfile=password", "-E", "UTF8").check_returncode()
        with open(f"{container.localize(data)}/pg_hba.conf", "a") as rules:
            rules.write("host all all 127.0.0.0/8 scram-sha-256\n")
        spec.command = [*as_postgres, *spec.command, "-c", "listen_addresses=0.0.0.0", "-c", "unix_socket_directories="]
        container.start()
        self.wait_until_healthy(spec.name)
        self.sql(f"CREATE DATABASE {spec.environment['POSTGRES_DB']}", "postgres")
        for script in (path for path in spec.files if path.startswith("/docker-entrypoint-initdb.d/")):
            psql = ["psql", "-h", spec.name, "-v", "ON_ERROR_STOP=1", "-d", spec.environment["POSTGRES_DB"], "-f", script]
            container.execute(*psql).check_returncode()

    def wait_until_healthy(self, name):
        if check := self.services[name].get("healthcheck"):
            kind, *command = check["test"]
            assert kind == "CMD"
            levada.wait_for(lambda: self[name].execute(*command).returncode == 0, 120, lambda: f"{name} is healthy\n{self.network.logs()}")

    def sql(self, text, database, check=True):
        done = self["postgres"].execute("psql", "-h", "postgres", "-d", database, "-qAtX", "-c", text)
        assert done.returncode == 0 or not check, done.stderr
        return done.stdout.splitlines()

    def brokers(self, address):
        """The addresses that a Kafka client gets from `address`."""
        done = subprocess.run(self.network.inside("kcat", "-L", "-b", address), capture_output=True, text=True, timeout=60, check=True)
        return set(re.findall(r"broker \d+ at (\S+)", done.stdout))
