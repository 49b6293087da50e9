#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Creates the image's files with the paths of apache/rocketmq: layout.sh RELEASE ROOT. packaging/tree builds RELEASE.
set -eu
release=$1
root=$2
user=3000 # as in apache/rocketmq, so that existing volumes stay writable
home=/home/rocketmq/rocketmq-5.5.0

here=$(dirname "$0")
mkdir -p "$root$home" "$root/etc" "$root/bin" "$root/usr/local/bin" "$root/opt" "$root/root/rocketmq"
cp -r "$release/." "$root$home/"
cat "$here/home.sh" >>"$root$home/bin/common.sh"
cp "$here/entrypoint.sh" "$here/healthy.sh" "$here/operator.sh" "$root/"
cp "$here/java" "$root/usr/local/bin/"
chmod 755 "$root"/*.sh "$root/usr/local/bin/java" "$root/root"

# bring PROGRAM: copies a program from the build system with its shared libraries, which the base image lacks.
libraries=/usr/lib/brought
mkdir -p "$root$libraries"
bring() {
	program=$(command -v "$1")
	needed=$(ldd "$program" | tr '\t ' '\n\n' | grep ^/)
	# shellcheck disable=SC2086
	cp -L "$program" $needed "$root$libraries/"
	loader=$(echo "$needed" | grep /ld-linux)
	printf '#!/bin/sh\nexec %s --argv0 %s --library-path %s %s "$@"\n' "$libraries/${loader##*/}" "$1" "$libraries" "$libraries/$1" >"$root/bin/$1"
	chmod 755 "$root/bin/$1"
}

# Users' health checks probe ports with bash (/dev/tcp) or curl, and their setup scripts often need bash.
bring bash
bring curl
mkdir -p "$root/etc/ssl/certs"
cp -L /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/"
echo "root:x:0:0:root:/root:/bin/sh
nobody:x:65534:65534:nobody:/:/bin/false
rocketmq:x:$user:$user::/home/rocketmq:/bin/bash" >"$root/etc/passwd"
echo "root:x:0:
nobody:x:65534:
rocketmq:x:$user:" >"$root/etc/group"

# Command names that other images use.
ln -s "$home/bin/mqbroker" "$root/usr/local/bin/broker"
ln -s "$home/bin/mqcontroller" "$root/usr/local/bin/controller"
ln -s "$home/bin/mqnamesrv" "$root/usr/local/bin/namesrv"
ln -s "$home/bin/mqnamesrv" "$root/usr/local/bin/nameserver"

# Compose files mount configuration files into the directory of a specific version, and mounts follow symbolic links.
# These are the versions that Apache RocketMQ has published as images.
for version in 4.3.0 4.3.2 4.4.0 4.5.0 4.5.1 4.5.2 4.6.0 4.6.1 4.7.0 4.7.1 4.8.0 \
	4.9.0 4.9.1 4.9.2 4.9.3 4.9.4 4.9.5 4.9.6 4.9.7 4.9.8 \
	5.0.0 5.1.0 5.1.1 5.1.2 5.1.3 5.1.4 5.2.0 5.3.0 5.3.1 5.3.2 5.3.3 5.3.4 5.4.0 5.5.0 5.5.1; do
	[ -e "$root/home/rocketmq/rocketmq-$version" ] || ln -s "$home" "$root/home/rocketmq/rocketmq-$version"
	ln -s "$home" "$root/opt/rocketmq-$version"
done
ln -s "$home" "$root/opt/rocketmq"
ln -s "$home/conf" "$root/home/rocketmq/conf"
ln -s ../conf "$root$home/bin/conf" # for -c conf/FILE, from images that work in $home instead of $home/bin
ln -s "$home" "$root/root/rocketmq/broker" # apache/rocketmq-operator

# A named volume inherits the owner and mode of its mount point, and Compose files may run as any user.
for place in home/rocketmq opt root; do
	(cd "$root/$place" && mkdir logs namesrv store && chmod 777 logs namesrv store && chown $user:$user logs namesrv store)
done
mkdir -p "$root/var/lib/rocketd"
(cd "$root/var/lib/rocketd" && mkdir namesrv store && chmod 777 . namesrv store)
chown -R $user:$user "$root/home/rocketmq" "$root/opt" "$root/var/lib/rocketd"
chmod 777 "$root/home/rocketmq" # home.sh creates links there, as any user
