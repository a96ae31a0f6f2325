"""One guest for the whole run, which each test gets without the leftovers of the previous one."""
import os

import pytest

import guest as qemu
import inputs

CLEAN_UP = f"""
if systemctl --quiet is-active docker.service; then
  docker ps --all --quiet | xargs -r docker rm --force
  docker volume prune --force
  docker network prune --force
fi

dpkg --purge levada
ps -u {qemu.USER} -o pid= | xargs -r kill -KILL || true
rm -rf /var/lib/levada /var/lib/levada-output /etc/levada /etc/systemd/system/levada.service.d /usr/local/lake /srv/disk /home/{qemu.USER}
install -d -m 700 -o {qemu.USER} -g {qemu.USER} /home/{qemu.USER}
if getent passwd levada; then userdel levada; fi
if getent group levada-output; then groupdel levada-output; fi
"""


def pytest_addoption(parser):
    parser.addoption("--keep-guest", action="store_true", help="leave the guest running; the next run uses it instead of booting")


@pytest.fixture(scope="session")
def booted_guest(request):
    assert os.geteuid() == 0, "building the guest needs root"
    is_kept = request.config.getoption("--keep-guest")
    try:
        if qemu.running_pid():
            yield qemu.Guest()
        else:
            qemu.build()
            yield qemu.Guest.boot(outlives_tests=is_kept)
    finally:
        if not is_kept:
            qemu.stop()


@pytest.fixture
def guest(booted_guest):
    booted_guest.run(CLEAN_UP, user="root")
    return booted_guest


@pytest.fixture(scope="session")
def current():
    return inputs.current()


@pytest.fixture(scope="session")
def last():
    return inputs.last()
