# `capi-rollout export` writes the last three files.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- server-classes.yaml
- machine-templates.yaml
- cluster.yaml
- talos-config-template.yaml
- machine-deployment.yaml
- talos-control-plane.yaml
