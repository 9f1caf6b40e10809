# Written by hand. `capi-rollout export` writes three of these files and only says when this list lacks one.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- server-classes.yaml              # yours
- machine-templates.yaml           # yours
- cluster.yaml                     # yours
- talos-config-template.yaml       # exported, wave -2
- machine-deployment.yaml          # exported, wave -1
- talos-control-plane.yaml         # exported, wave 0
