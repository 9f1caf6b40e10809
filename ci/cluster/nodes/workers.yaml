# The workers of cluster.yaml.
apiVersion: bootstrap.cluster.x-k8s.io/v1beta2
kind: KubeadmConfigTemplate
metadata: {name: ${name}, namespace: ${name}}
spec:
  template:
    spec:
      files: [{path: /etc/lab-network.sh, encoding: base64, content: ${network}}]
      preKubeadmCommands: [sh /etc/lab-network.sh]
      joinConfiguration: {nodeRegistration: {kubeletExtraArgs: [{name: fail-cgroupv1, value: "false"}]}}
---
apiVersion: cluster.x-k8s.io/v1beta2
kind: MachineDeployment
metadata: {name: ${name}-workers, namespace: ${name}}
spec:
  clusterName: ${name}
  replicas: ${workers}
  selector: {matchLabels: {}}
  rollout: {strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}}
  template:
    spec:
      clusterName: ${name}
      version: ${version}
      bootstrap: {configRef: {apiGroup: bootstrap.cluster.x-k8s.io, kind: KubeadmConfigTemplate, name: ${name}}}
      infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, kind: DevMachineTemplate, name: ${name}}
