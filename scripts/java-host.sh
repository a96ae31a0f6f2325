#!/usr/bin/env bash
# make java-host: the host for Kafka Connect plugin jars, in target/java-host. Does nothing if its sources are unchanged.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
OUT=target/java-host
BUILD=target/java-host-build
SOURCES=$(find java-host -type f -print0 | sort -z | xargs -0 sha256sum | sha256sum)
[ -f $OUT/levada-java-host.jar ] && [ "$(cat $BUILD/sources 2>/dev/null)" = "$SOURCES" ] && exit

rm -rf $OUT $BUILD
MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS:-}" mvn -q -B -f java-host/pom.xml package </dev/null
install -m 644 LICENSE java-host/NOTICE $OUT
echo "$SOURCES" >$BUILD/sources
