#!/bin/sh
# The pod network of a node, without a CNI daemon: the node with the address A.B.C.N has the pods 10.200.N.0/24.
set -eu
echo 1 > /proc/sys/net/ipv4/ip_forward
address=$(ip -4 -o address show eth0 | sed -E 's|.*inet ([0-9.]+)/.*|\1|')
own=${address##*.}
for other in $(seq 2 254); do
  [ "$other" = "$own" ] || echo "route replace 10.200.$other.0/24 via ${address%.*}.$other"
done | ip -batch -
iptables -t nat -A POSTROUTING -s "10.200.$own.0/24" ! -d 10.200.0.0/16 -j MASQUERADE
mkdir -p /etc/cni/net.d
cat > /etc/cni/net.d/10-kindnet.conflist << END
{"cniVersion": "0.3.1", "name": "lab", "plugins": [{"type": "ptp", "ipam": {"type": "host-local",
  "dataDir": "/run/cni-ipam-state", "routes": [{"dst": "0.0.0.0/0"}], "ranges": [[{"subnet": "10.200.$own.0/24"}]]}}]}
END
