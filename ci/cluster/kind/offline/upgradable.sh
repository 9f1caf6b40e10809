#!/usr/bin/env bash
# Runs one of these steps in a container of a node image. The folders in /from are those of node.sh, fetched (see fetch.sh) and ceph.
set -euo pipefail
cd /from

add_previous() {
  mkdir /programs/previous
  install bin/previous/kube-* /programs/previous/
  import_images
}
add_database() {
  mkdir /programs/postgres
  install bin/{cnpg-manager,coredns} /programs/
  tar --extract --file fetched/postgres.tar --directory /programs/postgres ./{bin,lib,usr} --wildcards './lib64*'
  mkdir /var/lib/local-volume # /var is the node's own disk, and goes with it
  import_images
}
add_python() {
  mkdir /programs/python
  install bin/coredns /programs/
  tar --extract --file fetched/python.tar --directory /programs/python ./{bin,lib,usr} --wildcards './lib64*'
  import_images
}
add_rook() {
  mkdir /programs/ceph
  cp --archive ceph/{bin,lib,lib64,sbin,usr} /programs/ceph/
  install -D bin/rook /programs/ceph/usr/local/bin/rook
  ln -sf ../bin/true /programs/ceph/usr/sbin/dmsetup # Rook asks for its version, which fails if the kernel has no device mapper
  import_images
}
import_images() {
  containerd > /dev/null 2>&1 &
  timeout 120 sh -c 'until ctr version; do sleep 0.5; done' > /dev/null 2>&1
  for archive in images/*.tar; do ctr --namespace k8s.io images import --no-unpack "$archive"; done
  kill $!; wait
}
downgrade() {
  install bin/previous/{kubeadm,kubelet} /usr/bin/
  kubeadm version -o short > /kind/version
}
"$1"
