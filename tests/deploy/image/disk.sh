#!/usr/bin/env bash
# disk.sh SYSTEM DIRECTORY: configures the tree of system.sh as the guest, and writes it to DIRECTORY/disk.img.
set -euo pipefail
HERE=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
TOOLS=$HERE/../../../target/test-tools
ROOT=$(realpath "$1")/root

install -D "$TOOLS/docker-compose/bin/docker-compose" "$ROOT/usr/local/lib/docker/cli-plugins/docker-compose"
install "$HERE/agent.sh" "$ROOT/usr/local/sbin/agent"
cat >"$ROOT/etc/systemd/system/agent.service" <<U
[Unit]
RequiresMountsFor=/share
After=multi-user.target

[Service]
ExecStart=/usr/local/sbin/agent
TimeoutStopSec=10

[Install]
WantedBy=multi-user.target
U

mkdir -p "$ROOT/share" "$ROOT/etc/systemd/system.conf.d"
echo 'share /share 9p trans=virtio,version=9p2000.L,msize=512000 0 0' >"$ROOT/etc/fstab"
echo guest >"$ROOT/etc/hostname"
echo '127.0.0.1 localhost guest' >"$ROOT/etc/hosts"
echo 'nameserver 127.0.0.1' >"$ROOT/etc/resolv.conf"
printf '[Manager]\nDefaultTimeoutStartSec=900\n' >"$ROOT/etc/systemd/system.conf.d/emulation.conf"

# Docker's socket starts the daemon when a test needs it.
chroot "$ROOT" systemctl --quiet enable agent.service docker.socket
chroot "$ROOT" systemctl --quiet disable docker.service containerd.service postgresql.service
chroot "$ROOT" systemctl --quiet mask getty.target serial-getty@ttyS0.service timers.target e2scrub_reap.service

grep -q '^ada:' "$ROOT/etc/passwd" || chroot "$ROOT" useradd --create-home --shell /bin/bash --groups docker ada
chmod 700 "$ROOT/home/ada"
echo 'ada ALL=(ALL) NOPASSWD: ALL' >"$ROOT/etc/sudoers.d/ada"

mkfs.ext4 -q -E lazy_itable_init=0 -d "$ROOT" "$2/disk.img" 6G
