"""Roll out several clusters in sequence, inside Argo. Each run has its own mutex, report and exit code.

    python -m examples.one_after_another lab homelab | kubectl apply -f -
    argo submit -n argo --from workflowtemplate/one-after-another

Each run starts when the previous one has succeeded, and queues behind any run that a commit started. Stopping the
outer Workflow does not stop the current run. In enforce mode, a cluster is held until its turn, unless the Sensor or
the backstop starts a run for it first. To drive the sequence from a script instead, use `submit` and `wait`.
"""

import sys

import yaml
from hera.workflows import Parameter, Resource, Steps, WorkflowTemplate, models

ACCOUNT = """\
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
"""

RUN = """\
apiVersion: argoproj.io/v1alpha1
kind: Workflow
metadata: {generateName: "capi-{{inputs.parameters.cluster}}-", namespace: argo}
spec:
  workflowTemplateRef: {name: capi-rollout-orchestrator}
  arguments:
    parameters:
    - {name: clusterName, value: "{{inputs.parameters.cluster}}"}
    - {name: scope, value: "{{workflow.parameters.scope}}"}
"""


def build(clusters: list[str]) -> WorkflowTemplate:
    with WorkflowTemplate(
        name="one-after-another",
        namespace="argo",
        entrypoint="all",
        service_account_name="one-after-another",
        arguments=[Parameter(name="scope", value="all")],
        security_context=models.PodSecurityContext(
            run_as_non_root=True, run_as_user=65532, seccomp_profile=models.SeccompProfile(type="RuntimeDefault")
        ),
    ) as template:
        run = Resource(
            name="run",
            inputs=[Parameter(name="cluster")],
            action="create",
            manifest=RUN,
            success_condition="status.phase == Succeeded",
            failure_condition="status.phase in (Failed, Error)",
        )
        with Steps(name="all"):
            for cluster in clusters:
                run(name=cluster, arguments={"cluster": cluster})
    return template


if __name__ == "__main__":
    print(ACCOUNT + yaml.safe_dump(build(sys.argv[1:]).to_dict(), sort_keys=False), end="")
