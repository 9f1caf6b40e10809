# Instances on the workers' own disks. If they are synchronous, a commit needs the primary and one replica.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: db, namespace: default}
spec:
  instances: ${instances}
  imageName: ${image}
  storage: {size: 1Gi, storageClass: local}
  postgresql:
    ${synchronous}
    pg_hba: [host app app all trust]
---
apiVersion: v1
kind: Service
metadata: {name: db-outside, namespace: default}
spec:
  type: NodePort
  selector: {cnpg.io/cluster: db, cnpg.io/instanceRole: primary}
  ports: [{port: 5432, nodePort: ${port}}]
