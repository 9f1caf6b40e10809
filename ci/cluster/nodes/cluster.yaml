# A kubeadm cluster of containers without a spare, and its control plane. `scripts/cluster nodes` fills in the variables.
apiVersion: v1
kind: Namespace
metadata: {name: ${name}}
---
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata: {name: ${name}, namespace: ${name}}
spec:
  clusterNetwork:
    services: {cidrBlocks: [10.128.0.0/16]}
    pods: {cidrBlocks: [10.200.0.0/16]}
  infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, kind: DevCluster, name: ${name}}
  controlPlaneRef: {apiGroup: controlplane.cluster.x-k8s.io, kind: KubeadmControlPlane, name: ${name}-cp}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta2
kind: DevCluster
metadata: {name: ${name}, namespace: ${name}}
spec: {backend: {docker: {loadBalancer: {customHAProxyConfigTemplateRef: {name: load-balancer}}}}}
---
# An API server keeps its connections after its etcd member has left, but stops answering. The default load balancer leaves
# the kubelets on it until their Nodes are NotReady. This one closes those connections.
apiVersion: v1
kind: ConfigMap
metadata:
  name: load-balancer
  namespace: ${name}
  labels: {clusterctl.cluster.x-k8s.io/move: ""}
data:
  value: |
    global
      maxconn 2000
      hard-stop-after 1s
    defaults
      mode tcp
      timeout connect 5s
      timeout client 50s
      timeout server 50s
    listen control-plane
      bind *:{{ .FrontendControlPlanePort }}
      option httpchk GET /healthz
      default-server check check-ssl verify none on-marked-down shutdown-sessions
      {{- range $$server, $$backend := .BackendServers }}
      server {{ $$server }} {{ JoinHostPort $$backend.Address $$.BackendControlPlanePort }} weight {{ $$backend.Weight }}
      {{- end }}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta2
kind: DevMachineTemplate
metadata: {name: ${name}, namespace: ${name}}
spec:
  template:
    spec:
      backend:
        docker:
          customImage: "${image}"
          preLoadImages: ${preloaded}
          extraMounts: [{hostPath: /var/run/docker.sock, containerPath: /var/run/docker.sock}]  # to manage itself
---
apiVersion: controlplane.cluster.x-k8s.io/v1beta2
kind: KubeadmControlPlane
metadata:
  name: ${name}-cp
  namespace: ${name}
  annotations: {controlplane.cluster.x-k8s.io/skip-coredns: ""}
spec:
  replicas: ${control_planes}
  version: ${version}
  rollout: {strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: ${surge}}}}
  machineTemplate:
    spec: {infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, kind: DevMachineTemplate, name: ${name}}}
  kubeadmConfigSpec:
    files: ${files}
    preKubeadmCommands: [sh /etc/lab-network.sh]
    # All nodes share a few cores, so the timeouts of elections are twice their defaults or more.
    clusterConfiguration:
      etcd: {local: {extraArgs: [{name: heartbeat-interval, value: "200"}, {name: election-timeout, value: "2000"}]}}
      controllerManager: &election
        extraArgs:
          - {name: leader-elect-lease-duration, value: 30s}
          - {name: leader-elect-renew-deadline, value: 25s}
          - {name: leader-elect-retry-period, value: 4s}
      scheduler: *election
    initConfiguration:
      skipPhases: [addon/coredns]
      nodeRegistration: &node
        taints: ${taints}
        imagePullPolicy: Never  # a node image of kind has them all
        kubeletExtraArgs: [{name: fail-cgroupv1, value: "false"}]
    joinConfiguration: {nodeRegistration: *node}
