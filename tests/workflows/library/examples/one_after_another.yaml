apiVersion: v1
kind: ServiceAccount
metadata: {name: one-after-another, namespace: argo}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: one-after-another, namespace: argo}
rules:
- {apiGroups: [argoproj.io], resources: [workflows], verbs: [create, get]}
- {apiGroups: [argoproj.io], resources: [workflowtaskresults], verbs: [create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: one-after-another, namespace: argo}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: one-after-another}
subjects: [{kind: ServiceAccount, name: one-after-another, namespace: argo}]
---
apiVersion: argoproj.io/v1alpha1
kind: WorkflowTemplate
metadata:
  name: one-after-another
  namespace: argo
spec:
  arguments:
    parameters:
    - name: scope
      value: all
  entrypoint: all
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  serviceAccountName: one-after-another
  templates:
  - inputs:
      parameters:
      - name: cluster
    name: run
    resource:
      action: create
      failureCondition: status.phase in (Failed, Error)
      manifest: |
        apiVersion: argoproj.io/v1alpha1
        kind: Workflow
        metadata: {generateName: "capi-{{inputs.parameters.cluster}}-", namespace: argo}
        spec:
          workflowTemplateRef: {name: capi-rollout-orchestrator}
          arguments:
            parameters:
            - {name: clusterName, value: "{{inputs.parameters.cluster}}"}
            - {name: scope, value: "{{workflow.parameters.scope}}"}
      successCondition: status.phase == Succeeded
  - name: all
    steps:
    - - arguments:
          parameters:
          - name: cluster
            value: lab
        name: lab
        template: run
    - - arguments:
          parameters:
          - name: cluster
            value: homelab
        name: homelab
        template: run
