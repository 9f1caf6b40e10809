# An etcd cluster with one member on each worker's own disk. A member starts once its Node has the label `store`.
apiVersion: v1
kind: ConfigMap
metadata: {name: store}
data: {ETCD_INITIAL_CLUSTER: "${members}", ETCD_INITIAL_CLUSTER_STATE: new}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: store}
spec:
  selector: {matchLabels: {app: store}}
  template:
    metadata: {labels: {app: store}}
    spec:
      nodeSelector: {store: "${peer_port}"}
      hostNetwork: true
      terminationGracePeriodSeconds: 1
      volumes: [{name: data, hostPath: {path: "/var/lib/store-${peer_port}"}}]
      containers:
        - name: etcd
          image: ${image}
          command:
            - etcd
            - --name=$$(NODE)
            - --data-dir=/data
            - --listen-client-urls=http://$$(IP):2379
            - --advertise-client-urls=http://$$(IP):2379
            - --listen-peer-urls=http://$$(IP):${peer_port}
            - --initial-advertise-peer-urls=http://$$(IP):${peer_port}
            - --heartbeat-interval=200
            - --election-timeout=2000
          envFrom: [{configMapRef: {name: store}}]
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
          volumeMounts: [{name: data, mountPath: /data}]
          # Includes a linearizable read, which a member can serve only after it has caught up.
          readinessProbe: {httpGet: {path: /readyz, port: 2379}, periodSeconds: 3, timeoutSeconds: 3}
