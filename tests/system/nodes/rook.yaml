# Three monitors and an OSD on each worker. What differs from Rook's example saves time, except for the disks.
apiVersion: ceph.rook.io/v1
kind: CephCluster
metadata: {name: rook-ceph, namespace: rook-ceph}
spec:
  cephVersion: {image: "${image}"}
  dataDirHostPath: /var/lib/rook
  mon: {count: 3}
  mgr: {count: 1}
  crashCollector: {disable: true}
  monitoring: {metricsDisabled: true}
  storage: {useAllNodes: true, devices: ${devices}}  # Rook takes a loop device only by name
  disruptionManagement: {managePodBudgets: true}
  healthCheck:
    daemonHealth:
      mon: {interval: 20s, timeout: 80s}  # Rook waits twice this long before it replaces a monitor whose Node is gone
      status: {interval: 30s}
    livenessProbe: &off {mon: {disabled: true}, mgr: {disabled: true}, osd: {disabled: true}}
    startupProbe: *off
---
apiVersion: v1
kind: ConfigMap
metadata: {name: rook-config-override, namespace: rook-ceph}
data:
  config: |
    [global]
    # The monitors' stores are on the disk of the machine that runs the tests.
    mon data avail warn = 1
    mon data avail crit = 1
    # On a busy machine, these warnings would hold a rollout for 15 minutes and for a day.
    mon warn on slow ping time = 60000
    bluestore slow ops warn threshold = 100000
    osd pool default pg autoscale mode = off
    # Debian has a relative path here, and Rook changes the working directory.
    osd class dir = /usr/lib/${architecture}-linux-gnu/rados-classes
    osd mclock skip benchmark = true
    # Loop devices count as hard disks, whose default limits let Ceph recover one small object a second.
    osd mclock max capacity iops hdd = 20000
    osd mclock max sequential bandwidth hdd = 4000000000
    osd mclock profile = high_recovery_ops
    mgr initial modules = iostat
---
apiVersion: ceph.rook.io/v1
kind: CephBlockPool
metadata: {name: data, namespace: rook-ceph}
spec:
  failureDomain: host
  replicated: {size: 3}
