#!/usr/bin/env bash
# Runs in a container of Debian and makes a node of kind of it, as images/base/Dockerfile of kind and `kind build node-image` do.
# /from/kind: the files of kind's base image, /from/bin: our programs, /from/images: archives, /from/here: this folder.
# The arguments are the programs that the archives link to.
set -euo pipefail
cd /from

cp -r --no-preserve=mode kind/. /
chmod 755 /usr/local/bin/* /kind/bin/*
rm -f /lib/systemd/system/{multi-user,local-fs,basic}.target.wants/* /etc/systemd/system/*.wants/*
systemctl --quiet mask systemd-binfmt.service systemd-tmpfiles-setup.service
systemctl --quiet enable kubelet.service containerd.service undo-mount-hacks.service
echo ReadKMsg=no >> /etc/systemd/journald.conf
mkdir -p /etc/kubernetes/manifests /etc/cni/net.d /kind/manifests /opt/cni
ln -s /usr/lib/cni /opt/cni/bin
ln -s /usr/bin/containerd /usr/local/bin/
install bin/{kubeadm,kubelet,kubectl} /usr/bin/
install here/runc /usr/local/sbin/
kubeadm version -o short > /kind/version
# Every container sees /programs. Inside the images, they would be copied and unpacked for each new node: over 1 GB.
mkdir /programs; (cd bin; install "$@" /programs/)
programs='{destination: "/programs", source: "/programs", type: "bind", options: ["rbind", "ro"]}'
# Dozens of Go programs share a few cores: with one thread each and fewer garbage collections, they leave more for the work.
printf '[Manager]\nDefaultEnvironment=GOMAXPROCS=1 GOGC=300\n' >> /etc/systemd/system.conf
ctr oci spec | jq "del(.process.rlimits) | .mounts += [$programs]" |
  jq '.process.env += ["GOMAXPROCS=1", "GOGC=300"]' > /etc/containerd/cri-base.json
# Cluster API's Docker backend runs `crictl ps` to learn that containerd responds. Nothing else needs crictl.
printf '%s\n' '#!/bin/sh' '[ "$*" = ps ] && exec ctr --namespace k8s.io tasks list' > /usr/local/bin/crictl
chmod 755 /usr/local/bin/crictl

# Settings of the kernel that would hold for the whole machine: systemd's are left out, the kubelet writes its own to copies.
rm -f /usr/lib/sysctl.d/*
cat > /kind/bin/copy-sysctls << 'END'
cd /proc/sys
for each in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_max*; do
  copy=$(mktemp -p /run); cat $each > $copy; mount --bind $copy $each
done
END
printf '[Service]\nExecStartPre=/bin/sh -e /kind/bin/copy-sysctls\n' > /etc/systemd/system/kubelet.service.d/20-sysctls.conf

# kindnetd is no published module; a single node needs only the plugin that it would configure.
cat > /etc/cni/net.d/10-kindnet.conflist << 'END'
{"cniVersion": "0.3.1", "name": "kindnet", "plugins": [{"type": "ptp", "ipMasq": true, "ipam": {"type": "host-local",
  "dataDir": "/run/cni-ipam-state", "routes": [{"dst": "0.0.0.0/0"}], "ranges": [[{"subnet": "10.244.0.0/24"}]]}}]}
END
# kind creates the first of these and applies the second. Nothing here asks for a volume, or for a name: CoreDNS is not built.
printf '%s\n' 'apiVersion: v1' 'kind: ConfigMap' 'metadata: {name: no-kindnet, namespace: kube-system}' > /kind/manifests/default-cni.yaml
printf '%s\n' 'apiVersion: apps/v1' 'kind: Deployment' 'metadata: {name: coredns, namespace: kube-system}' 'spec: {replicas: 0}' \
  > /kind/manifests/default-storage.yaml

sed -i "s|registry.k8s.io/pause:[0-9.]*|$PAUSE|" /etc/containerd/config.toml
containerd > /dev/null 2>&1 &
timeout 120 sh -c 'until ctr version; do sleep 0.5; done' > /dev/null 2>&1
for archive in images/*.tar; do ctr --namespace k8s.io images import --no-unpack "$archive"; done
kill $!; wait
