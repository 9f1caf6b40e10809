# Yours: `capi-rollout export` wrote it once, and from now on only says what it lacks.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- capi-rollout-workflowtemplate.yaml
- capi-rollout-backstop-workflowtemplate.yaml
- capi-rollout-drill-workflowtemplate.yaml
configurations:
- capi-rollout-kustomizeconfig.yaml
images:
- name: registry.example.org/capi-rollout/guards
  newTag: "0.3.0"
