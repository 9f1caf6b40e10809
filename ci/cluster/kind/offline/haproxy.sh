#!/usr/bin/env bash
# Runs in a container of Debian and adds HAProxy, as Cluster API's Docker backend expects it. /from/haproxy: unpacked packages.
set -euo pipefail
cp -r /from/haproxy/usr /
mkdir -p /usr/local/etc/haproxy
printf '%s\n' 'frontend placeholder' '  bind :6443' > /usr/local/etc/haproxy/haproxy.cfg
# The backend configures 100,000 connections, which can exceed the limit on open files.
printf '%s\n' '#!/bin/sh' 'exec /usr/sbin/haproxy -n 2000 "$@"' > /usr/local/sbin/haproxy
chmod 755 /usr/local/sbin/haproxy
