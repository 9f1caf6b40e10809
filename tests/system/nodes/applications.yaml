# One application of each kind. Only the DaemonSet depends on its Node.
apiVersion: v1
kind: List
items:
  - apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: driver}
    spec:
      selector: {matchLabels: {app: driver}}
      template:
        metadata: {labels: {app: driver}}
        spec:
          volumes: [{name: etc, hostPath: {path: /etc}}]
          containers:
            - name: main
              image: "${image}"
              command: [sh, -c, "[ ! -e /host${defect} ] || exit 1; trap exit TERM; sleep infinity & wait"]
              volumeMounts: [{name: etc, mountPath: /host/etc, readOnly: true}]
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web}
    spec:
      replicas: 3
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec:
          containers: &idle [{name: main, image: "${image}", command: [sh, -c, "trap exit TERM; sleep infinity & wait"]}]
  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: {name: web}
    spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}
  # It has one pod on each Node, so an evicted pod is Pending until the successor is up.
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: queue}
    spec:
      replicas: 3
      selector: {matchLabels: {app: queue}}
      template:
        metadata: {labels: {app: queue}}
        spec:
          containers: *idle
          affinity:
            podAntiAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: queue}}}
  - apiVersion: batch/v1
    kind: CronJob
    metadata: {name: report}
    spec:
      schedule: "* * * * *"
      concurrencyPolicy: Forbid
      jobTemplate:
        spec:
          template:
            spec:
              restartPolicy: Never
              terminationGracePeriodSeconds: 1
              containers: [{name: main, image: "${image}", command: [sleep, "40"]}]
  # It has no readiness probe, so it can look Ready for a moment after each restart.
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: crashing}
    spec:
      selector: {matchLabels: {app: crashing}}
      template:
        metadata: {labels: {app: crashing}}
        spec:
          containers: [{name: main, image: "${image}", command: ["false"]}]
