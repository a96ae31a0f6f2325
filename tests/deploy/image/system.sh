#!/usr/bin/env bash
# system.sh DIRECTORY: a Debian 12 tree with systemd, Docker and PostgreSQL in DIRECTORY/root, with its kernel and an initramfs.
# DIRECTORY/base.tar is the same tree with only the essential packages.
set -euo pipefail
OUT=$(realpath "$1")
ROOT=$OUT/root
PACKAGES=systemd-sysv,udev,dbus,kmod,docker.io,iptables,iproute2,postgresql,python3,curl,procps,ca-certificates,busybox-static,sudo,acl,openssl,tzdata

# Only Debian's generic kernel has 9p. Installing its package would build a large initramfs, so it is only extracted.
FETCH_KERNEL='cd /tmp && apt-get download -qq $(apt-cache depends linux-image-amd64 | sed -n "s/^ *Depends: //p") && dpkg-deb -x linux-image-*.deb kernel'
SKIPPED='--exclude=./dev/* --exclude=./proc/* --exclude=./sys/* --exclude=./usr/share/doc --exclude=./usr/share/locale --exclude=./usr/share/man'
SKIPPED+=' --exclude=./var/cache/apt/* --exclude=./var/lib/apt/lists/*'

mmdebstrap --mode=root --variant=apt --architectures=amd64 --dpkgopt=force-unsafe-io --include="$PACKAGES" \
  --essential-hook="set -f; tar -cf '$OUT/base.tar' $SKIPPED -C \"\$1\" ." \
  --customize-hook="chroot \"\$1\" sh -c '$FETCH_KERNEL' && mv \"\$1/tmp/kernel\" '$OUT'" \
  --customize-hook='chroot "$1" runuser -u postgres -- /usr/lib/postgresql/15/bin/initdb --no-sync --no-locale -E UTF8 /var/lib/postgresql/data' \
  bookworm "$ROOT"

KERNEL=$(basename "$OUT"/kernel/boot/vmlinuz-* | sed 's/^vmlinuz-//')
mv "$OUT/kernel/boot/vmlinuz-$KERNEL" "$OUT/vmlinuz"
mkdir -p "$ROOT/usr/lib/modules"
mv "$(find "$OUT/kernel" -type d -path "*/modules/$KERNEL")" "$ROOT/usr/lib/modules"
rm -r "$OUT/kernel" "$ROOT/usr/lib/modules/$KERNEL"/kernel/{sound,drivers/{gpu,media,net/ethernet,net/wireless}}
chroot "$ROOT" depmod "$KERNEL"

INITRAMFS=$ROOT/tmp/initramfs
install -D "$ROOT/bin/busybox" "$INITRAMFS/bin/busybox"
mkdir "$INITRAMFS"/{dev,root}
{
  echo '#!/bin/busybox sh'
  chroot "$ROOT" modprobe --all --show-depends --set-version "$KERNEL" virtio_pci virtio_blk crc32c_generic ext4 9p 9pnet_virtio \
    | awk '$1 == "insmod" && !seen[$2]++ {print $2}' \
    | while read -r module; do
      cp "$ROOT/usr/${module#/}" "$INITRAMFS"
      echo "busybox insmod /${module##*/}"
    done
  echo 'busybox mount -t devtmpfs dev /dev'
  echo 'until busybox mount -t ext4 /dev/vda /root; do busybox sleep 1; done'
  echo 'exec busybox switch_root /root /sbin/init'
} >"$INITRAMFS/init"
chmod +x "$INITRAMFS/init"
chroot "$ROOT" sh -c 'cd /tmp/initramfs && find . | busybox cpio -o -H newc' >"$OUT/initrd"
rm -r "$INITRAMFS"
