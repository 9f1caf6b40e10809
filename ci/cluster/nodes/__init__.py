"""A workload cluster of real nodes: kubeadm in containers, created by Cluster API's Docker backend."""
