apiVersion: infrastructure.cluster.x-k8s.io/v1alpha3
kind: MetalMachineTemplate
metadata:
  name: control-plane
  namespace: default
  annotations: {argocd.argoproj.io/sync-wave: "-2"}
spec:
  template:
    spec:
      serverClassRef: {apiVersion: metal.sidero.dev/v1alpha2, kind: ServerClass, name: control-plane}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1alpha3
kind: MetalMachineTemplate
metadata:
  name: ash
  namespace: default
  annotations: {argocd.argoproj.io/sync-wave: "-2"}
spec:
  template:
    spec:
      serverClassRef: {apiVersion: metal.sidero.dev/v1alpha2, kind: ServerClass, name: ash}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1alpha3
kind: MetalMachineTemplate
metadata:
  name: birch
  namespace: default
  annotations: {argocd.argoproj.io/sync-wave: "-2"}
spec:
  template:
    spec:
      serverClassRef: {apiVersion: metal.sidero.dev/v1alpha2, kind: ServerClass, name: birch}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1alpha3
kind: MetalMachineTemplate
metadata:
  name: cedar
  namespace: default
  annotations: {argocd.argoproj.io/sync-wave: "-2"}
spec:
  template:
    spec:
      serverClassRef: {apiVersion: metal.sidero.dev/v1alpha2, kind: ServerClass, name: cedar}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1alpha3
kind: MetalMachineTemplate
metadata:
  name: elm
  namespace: default
  annotations: {argocd.argoproj.io/sync-wave: "-2"}
spec:
  template:
    spec:
      serverClassRef: {apiVersion: metal.sidero.dev/v1alpha2, kind: ServerClass, name: elm}
