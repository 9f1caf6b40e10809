# Written by hand: seven servers in two classes, told apart by a label that you set on each Server:
# kubectl label server.metal.sidero.dev 00000000-0000-0000-0000-d05099d333e0 homelab/pool=control-plane     (three of them; four workers)
# Cluster-scoped. What depends on the hardware, like the disk, belongs here rather than into the pools' patches.
apiVersion: metal.sidero.dev/v1alpha2
kind: ServerClass
metadata:
  name: control-plane
  annotations:
    argocd.argoproj.io/sync-wave: "-2"
spec:
  selector:
    matchLabels:
      homelab/pool: control-plane
  strategicPatches:
  - |
    machine:
      install:
        disk: /dev/nvme0n1
---
apiVersion: metal.sidero.dev/v1alpha2
kind: ServerClass
metadata:
  name: workers
  annotations:
    argocd.argoproj.io/sync-wave: "-2"
spec:
  selector:
    matchLabels:
      homelab/pool: workers
  strategicPatches:
  - |
    machine:
      install:
        disk: /dev/sda
