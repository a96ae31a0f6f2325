#!/usr/bin/env bash
# stand-ins.sh SYSTEM DIRECTORY: stand-ins for the images that the Dockerfile and the Compose files name, as archives in DIRECTORY.
# Its script `import.sh` imports them under the real tags. It runs in the guest, which cannot pull.
set -euo pipefail
HERE=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
REPOSITORY=$HERE/../../..
TOOLS=$REPOSITORY/target/test-tools
SYSTEM=$(realpath "$1")
ROOT=$SYSTEM/root
OUT=$(realpath "$2")
TREE=$OUT/tree

copy() { # copy PATH...: from the guest's tree
  (cd "$ROOT" && cp -a --parents "${@#/}" "$TREE")
}

copy_libraries() { # copy_libraries PATH...: those that these programs of the guest's tree load
  { chroot "$ROOT" ldd "$@" 2>/dev/null || true; } | awk '/\(0x/ && /\// {print $(NF - 1)}' | sort -u | while read -r library; do
    mkdir -p "$TREE/${library%/*}"
    chroot "$ROOT" cat "$library" >"$TREE/$library"
    chmod 755 "$TREE/$library"
  done
}

add_tool() { # add_tool FILE: a program of the host
  install --strip "$1" "$ROOT/tmp/tool"
  # ldd does not list the loader of a program without libraries.
  copy_libraries /tmp/tool /usr/bin/true
  mv "$ROOT/tmp/tool" "$TREE/usr/bin/${1##*/}"
}

add_script() { # add_script NAME, with its text on the standard input
  { echo '#!/bin/sh -e'; cat; } >"$TREE/usr/bin/$1"
  chmod +x "$TREE/usr/bin/$1"
}

begin() {
  mkdir -p "$TREE"/{bin,etc,usr/bin}
  install -d -m 1777 "$TREE/tmp"
  copy /etc/passwd /etc/group
  install "$ROOT/bin/busybox" "$TREE/bin"
  chroot "$TREE" /bin/busybox --install -s /bin
  ln -s /bin/env "$TREE/usr/bin/env"
}

import() { # import NAME IMAGE INSTRUCTION...
  local tag instruction
  tag=$(cat "$REPOSITORY"/{Dockerfile,docker-compose.yml,deploy/compose/cluster.yml} | sed -nE "s#^(FROM| *image:) ($2:[^ ]+).*#\\2#p" | sort -u)
  {
    printf 'docker import'
    for instruction in 'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/bin:/usr/lib/postgresql/15/bin' "${@:3}"; do
      printf ' --change %q' "$instruction"
    done
    echo " $1.tar $tag"
  } >>"$OUT/import.sh"
}

finish() { # finish NAME IMAGE INSTRUCTION...
  tar -cf "$OUT/$1.tar" --numeric-owner -C "$TREE" .
  rm -r "$TREE"
  import "$@"
}

# The image's build compiles OpenSSL in, whereas the binary of `make build` loads the system's.
mkdir "$TREE"
tar -xf "$SYSTEM/base.tar" -C "$TREE"
copy /usr/lib/x86_64-linux-gnu/lib{ssl,crypto}.so.3
finish debian debian

# The compilers. A test adds /prebuilt/levada to this archive, and imports it as the image of Rust.
begin
copy_libraries /usr/bin/{bash,install}
copy /usr/bin/{bash,install} /etc/ssl/certs/ca-certificates.crt
add_script cargo <<<'mkdir -p target/dist; ln -s /prebuilt/levada target/dist/levada'
add_script python3 <<<'echo "A stand-in for the output of $1"'
add_script mvn <<<'mkdir -p target/java-host target/java-host-build'
finish builder maven

# Debian's PostgreSQL, with a data directory that initdb has already filled.
begin
POSTGRES=/usr/lib/postgresql/15
PROGRAMS=("$POSTGRES"/bin/{postgres,pg_ctl,pg_isready,psql})
copy_libraries "${PROGRAMS[@]}"
copy "${PROGRAMS[@]}" "$POSTGRES"/lib/{pgoutput,plpgsql}.so /usr/share/postgresql/15/timezonesets /usr/share/zoneinfo /var/lib/postgresql/data
echo "listen_addresses = '*'" >>"$TREE/var/lib/postgresql/data/postgresql.conf"
echo 'host all all all scram-sha-256' >>"$TREE/var/lib/postgresql/data/pg_hba.conf"
mkdir -p -m 777 "$TREE/var/run/postgresql"
add_script docker-entrypoint.sh <<'S'
if [ ! -e "$PGDATA/initialized" ]; then
  pg_ctl start --timeout 600 -o "-c listen_addresses="
  psql -v ON_ERROR_STOP=1 -c "ALTER ROLE postgres PASSWORD '$POSTGRES_PASSWORD'" -c "CREATE DATABASE $POSTGRES_DB"
  for script in /docker-entrypoint-initdb.d/*.sql; do psql -v ON_ERROR_STOP=1 -f "$script" "$POSTGRES_DB"; done
  pg_ctl stop --timeout 600
  touch "$PGDATA/initialized"
fi
exec "$@"
S
finish postgres postgres 'USER postgres' 'ENV PGDATA=/var/lib/postgresql/data' 'ENTRYPOINT ["docker-entrypoint.sh"]'

begin
add_tool "$TOOLS/seaweedfs/bin/weed"
mkdir -p "$TREE/etc/seaweedfs" "$TREE/data"
printf '[leveldb2]\nenabled = true\ndir = "/data/filerldb2"\n' >"$TREE/etc/seaweedfs/filer.toml"
finish seaweedfs chrislusf/seaweedfs 'WORKDIR /data'

begin
add_tool "$(PATH=$PATH:$TOOLS/rust/bin command -v prometheus)"
install -d -o 65534 -g 65534 "$TREE/prometheus"
finish prometheus prom/prometheus 'USER nobody' 'WORKDIR /prometheus' 'ENTRYPOINT ["prometheus"]'

# Neither Debian nor conda-forge has Grafana, so its container only holds the mounts.
begin
add_script idle <<<'trap exit TERM; sleep 86400 & wait'
finish grafana grafana/grafana 'USER 472' 'ENTRYPOINT ["idle"]'
