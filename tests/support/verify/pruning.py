"""Argo CD and Flux objects that prune what a commit removes."""

from tests.support.verify.trees import CLUSTER, application, flux

ARGO = application(source="path: lab", more="  syncPolicy:\n    automated:\n      prune: true\n")
FLUX = flux("lab", "./lab", ",\n  prune: true")
RENAMED = CLUSTER.replace("  name: homelab-workers\n", "  name: homelab-storage\n")
