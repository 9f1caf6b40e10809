# Label each Server with its pool: kubectl label server.metal.sidero.dev UUID homelab/pool=ash
# A class selects a single PC as precisely as serverRef, but Sidero then waits for the wipe.
apiVersion: metal.sidero.dev/v1alpha2
kind: ServerClass
metadata:
  name: control-plane
  annotations: {argocd.argoproj.io/sync-wave: "-2"}
spec:
  selector:
    matchLabels: {homelab/pool: control-plane}
  strategicPatches:
  - |
    machine:
      install:
        disk: /dev/nvme0n1
---
apiVersion: metal.sidero.dev/v1alpha2
kind: ServerClass
metadata:
  name: ash
  annotations: {argocd.argoproj.io/sync-wave: "-2"}
spec:
  selector:
    matchLabels: {homelab/pool: ash}
  strategicPatches:
  - |
    machine:
      install:
        disk: /dev/nvme0n1
---
apiVersion: metal.sidero.dev/v1alpha2
kind: ServerClass
metadata:
  name: birch
  annotations: {argocd.argoproj.io/sync-wave: "-2"}
spec:
  selector:
    matchLabels: {homelab/pool: birch}
  strategicPatches:
  - |
    machine:
      install:
        disk: /dev/nvme0n1
---
apiVersion: metal.sidero.dev/v1alpha2
kind: ServerClass
metadata:
  name: cedar
  annotations: {argocd.argoproj.io/sync-wave: "-2"}
spec:
  selector:
    matchLabels: {homelab/pool: cedar}
  strategicPatches:
  - |
    machine:
      install:
        disk: /dev/sda
---
apiVersion: metal.sidero.dev/v1alpha2
kind: ServerClass
metadata:
  name: elm
  annotations: {argocd.argoproj.io/sync-wave: "-2"}
spec:
  selector:
    matchLabels: {homelab/pool: elm}
  strategicPatches:
  - |
    machine:
      install:
        disk: /dev/sda
