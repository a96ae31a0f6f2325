"""A PostgreSQL server of one's own, from Debian's package, on a free loopback port; ended by its pid."""
import contextlib
import copy
import functools
import glob
import os
import pwd
import shutil
import signal
import subprocess
import sys
import tempfile
import time


import levada

BIN = (sorted(glob.glob("/usr/lib/postgresql/*/bin"), key=lambda path: int(path.split("/")[-2])) or ["/usr/bin"])[-1]
# Settings that Levada must not depend on. The timeouts spare the role postgres, which the tests and the Java connectors use.
UNFRIENDLY = {"timezone": "Asia/Kathmandu", "statement_timeout": "1s", "idle_in_transaction_session_timeout": "1s"}
# The start-up parameters of a test's own sessions.
SESSION = {"TimeZone": "UTC", "statement_timeout": "0", "idle_in_transaction_session_timeout": "0"}
# scripts/with-fixtures.sh names a directory in memory.
HOMES = os.environ.get("LEVADA_TEST_DATABASES")


def _as_postgres():
    """The server refuses to run as root."""
    if os.geteuid() != 0:
        return {}
    user = pwd.getpwnam("postgres")
    return {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": []}


def _run(*command):
    done = subprocess.run(command, check=False, capture_output=True, text=True, cwd="/", **_as_postgres())
    assert done.returncode == 0, done.stderr


def _initdb(programs, data):
    _run(f"{programs}/initdb", "-D", data, "-U", "postgres", "--no-sync", "-E", "UTF8", "--locale=C.UTF-8", "-A", "trust")


@functools.cache
def _template():
    """A new data directory, which is removed when this process ends."""
    template = tempfile.TemporaryDirectory(prefix="levada-pg-template-", dir=HOMES)
    if os.geteuid() == 0:
        shutil.chown(template.name, "postgres")
    _initdb(BIN, template.name)
    return template


def _copy_template(data):
    """Does what initdb does, in a fraction of its time."""
    _run("cp", "-a", "--sparse=always", "-T", _template().name, data)

    # Levada distinguishes servers by the system identifier, with which the control file begins.
    # pg_resetwal then corrects that file's checksum, and writes WAL with the new identifier.
    with open(os.path.join(data, "global/pg_control"), "r+b") as control:
        control.write(time.time_ns().to_bytes(8, sys.byteorder))
    _run(f"{BIN}/pg_resetwal", "--force", data)


class Server:
    """`home` must be empty; every directory above it must be open to the user postgres when this runs as root."""

    def __init__(self, home, programs=BIN, **settings):
        self.port, self.home, self.programs = levada.free_port(), str(home), programs
        os.makedirs(self.home, exist_ok=True)
        if os.geteuid() == 0:
            shutil.chown(self.home, "postgres")
        self.data = os.path.join(self.home, "data")
        # The newer versions of PostgreSQL come without pg_resetwal.
        if programs == BIN:
            _copy_template(self.data)
        else:
            _initdb(programs, self.data)
        self.settings = {"listen_addresses": "127.0.0.1", "unix_socket_directories": "", "wal_level": "logical", **settings}
        self.start()

    def start(self):
        command = [f"{self.programs}/postgres", "-D", self.data, "-p", str(self.port)]
        for key, value in self.settings.items():
            command += ["-c", f"{key}={value}"]
        with open(os.path.join(self.home, "log"), "ab") as log:
            self.process = subprocess.Popen(command, cwd="/", stderr=log, stdin=subprocess.DEVNULL,
                                            preexec_fn=levada.die_with_parent, **_as_postgres())
        levada.wait_for(lambda: self.sql("SELECT 1", check=False) == "1", 60, lambda: f"PostgreSQL answers; {self.home}/log")

    def sql(self, text, database="postgres", check=True):
        """What psql prints for `text`, unaligned; statements that can't run in a transaction go alone."""
        psql = [f"{BIN}/psql", "-h", "127.0.0.1", "-p", str(self.port), "-U", "postgres", "-d", database, "-qAtX",
                "-v", "ON_ERROR_STOP=1", "-c", text]
        options = " ".join(f"-c {name}={value}" for name, value in SESSION.items())
        done = subprocess.run(psql, capture_output=True, text=True, check=False, env=os.environ | {"PGOPTIONS": options})
        if check and done.returncode != 0:
            raise AssertionError(f"{text}: {done.stderr}")
        return done.stdout.strip()

    def switch_over(self, first_writes):
        """Promotes a new standby, which has no replication slot. It runs `first_writes`, and then takes this server's port."""
        standby = copy.copy(self)
        standby.port = levada.free_port()
        standby.data = os.path.join(self.home, f"data-{standby.port}")
        backup = [f"{BIN}/pg_basebackup", "-h", "127.0.0.1", "-p", str(self.port), "-U", "postgres", "-D", standby.data,
                  "--write-recovery-conf", "--checkpoint=fast", "--no-sync"]
        subprocess.run(backup, check=True, cwd="/", **_as_postgres())
        standby.start()
        levada.wait_for(lambda: standby.sql("SELECT status FROM pg_stat_wal_receiver") == "streaming", 60, "the standby streams")

        self.stop()
        standby.sql("SELECT pg_promote()")
        standby.sql(first_writes)
        standby.stop()

        self.data = standby.data
        self.start()

    def kill9(self):
        """The postmaster goes at once, its children when they notice, which is waited for; `start` recovers."""
        pid = self.process.pid
        with open(f"/proc/{pid}/task/{pid}/children", encoding="ascii") as file:
            children = file.read().split()
        self.process.kill()
        self.process.wait()
        levada.wait_for(lambda: not any(os.path.exists(f"/proc/{child}") for child in children), 60, "its children are gone")

    def stop(self):
        self.process.send_signal(signal.SIGINT)
        try:
            self.process.wait(30)
        except subprocess.TimeoutExpired:
            self.kill9()


__all__ = ["BIN", "Server"]


@functools.cache
def _copy_of(version):
    home = tempfile.TemporaryDirectory(prefix=f"levada-pg{version}-")
    os.chmod(home.name, 0o755)
    shutil.copytree(levada.ROOT / f"target/test-tools/postgres-{version}", f"{home.name}/{version}", symlinks=True)
    return home


def programs_of(version):
    """The programs of version 18 or 19. They are a copy, because the user postgres may be unable to enter the repository."""
    return f"{_copy_of(version).name}/{version}/bin"


@contextlib.contextmanager
def temporary_server(**settings):
    """An unfriendly server in a new directory that the user postgres can reach. Both end with the block."""
    with tempfile.TemporaryDirectory(prefix="levada-pg-", dir=HOMES) as home:
        # Tests kill processes, never the machine, so no data needs to reach the disk.
        server = Server(home, **UNFRIENDLY | {"fsync": "off"} | settings)
        try:
            server.sql("ALTER ROLE postgres SET statement_timeout = 0; ALTER ROLE postgres SET idle_in_transaction_session_timeout = 0")
            yield server
        finally:
            server.stop()


@contextlib.contextmanager
def pgbouncer(server, *settings):
    """The port of a PgBouncer in transaction mode, whose clients all share one connection of the user postgres."""
    port = levada.free_port()
    lines = ["[databases]", f"* = host=127.0.0.1 port={server.port} user=postgres", "[pgbouncer]", "listen_addr = 127.0.0.1", f"listen_port = {port}",
             "unix_socket_dir =", "auth_type = any", "pool_mode = transaction", "default_pool_size = 1", *settings]
    with open(os.path.join(server.home, "pgbouncer.ini"), "w", encoding="utf-8") as file:
        file.write("\n".join(lines) + "\n")
    command = [shutil.which("pgbouncer") or "/usr/sbin/pgbouncer", file.name]
    with subprocess.Popen(command, cwd="/", preexec_fn=levada.die_with_parent, **_as_postgres()) as process:
        try:
            ready = [f"{BIN}/pg_isready", "-q", "-h", "127.0.0.1", "-p", str(port), "-U", "postgres"]
            levada.wait_for(lambda: subprocess.run(ready, check=False).returncode == 0, 60, "PgBouncer responds")
            yield port
        finally:
            process.kill()
