"""A MariaDB or MySQL server of a test's or benchmark's own, on loopback."""
import pathlib
import subprocess

import levada


class Server:
    """Keeps its files in the directory `home`, and has an empty database `copy` for the user root."""

    program = "/usr/sbin/mariadbd"

    def __init__(self, home: pathlib.Path, *options: str) -> None:
        self.port, self.home = levada.free_port(), home
        home.mkdir(parents=True, exist_ok=True)
        # A starting server deletes the temporary tables of all others that share its tmpdir.
        self.install(home, f"--tmpdir={home}", *options)
        self.start()
        self.sql("CREATE DATABASE copy")

    def install(self, home: pathlib.Path, *options: str) -> None:
        self.options = [f"--datadir={home}/data", "--innodb-log-file-size=16M", *options]
        install = ["mariadb-install-db", "--no-defaults", "--auth-root-authentication-method=normal", "--skip-test-db", "--force"]
        # The script would split this option at its spaces.
        subprocess.run([*install, *(option for option in self.options if not option.startswith("--init-connect"))], check=True, capture_output=True)

    @property
    def url(self) -> str:
        return f"jdbc:mariadb://127.0.0.1:{self.port}/copy"

    def start(self) -> None:
        # The socket's path is relative to the data directory, because an absolute one may be too long.
        command = [self.program, "--no-defaults", "--user=root", "--bind-address=127.0.0.1", f"--port={self.port}",
                   "--socket=socket", f"--log-error={self.home}/log", *self.options]
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                                        preexec_fn=levada.die_with_parent)  # noqa: PLW1509
        levada.wait_for(lambda: self.sql("SELECT 1", check=False) == "1", 60, lambda: f"MariaDB responds; {self.home}/log")

    def sql(self, text: str, *, check: bool = True) -> str:
        """The rows of the result, with tabs between their values."""
        client = ["mariadb", "--no-defaults", "-h127.0.0.1", f"-P{self.port}", "-uroot", "--batch", "--skip-column-names", "-e", text]
        done = subprocess.run(client, capture_output=True, text=True, check=False)
        if check and done.returncode != 0:
            raise AssertionError(f"{text}: {done.stderr}")
        return done.stdout.strip("\n")

    def kill9(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        """Its data is not needed afterwards."""
        self.kill9()


class MySql(Server):
    """The MySQL server that scripts/setup-test-tools.sh installs. It takes long to initialize."""

    program = str(levada.ROOT / "target/test-tools/mysql/bin/mysqld")

    @property
    def url(self) -> str:
        return f"jdbc:mysql://127.0.0.1:{self.port}/copy"

    def install(self, home: pathlib.Path, *options: str) -> None:
        self.options = [f"--datadir={home}/data", "--innodb-redo-log-capacity=8M", "--skip-log-bin", "--mysqlx=OFF",
                        "--performance-schema=OFF", *options]
        subprocess.run([self.program, "--no-defaults", "--user=root", "--initialize-insecure", *self.options], check=True, capture_output=True)
