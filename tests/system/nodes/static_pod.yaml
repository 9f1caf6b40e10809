# It depends on its Node, like the DaemonSet of applications.yaml.
apiVersion: v1
kind: Pod
metadata: {name: agent, namespace: default, labels: {app: agent}}
spec:
  volumes: [{name: etc, hostPath: {path: /etc}}]
  containers:
    - name: main
      image: "${image}"
      command: [sh, -c, "[ ! -e /host${defect} ] || exit 1; trap exit TERM; sleep infinity & wait"]
      volumeMounts: [{name: etc, mountPath: /host/etc, readOnly: true}]
