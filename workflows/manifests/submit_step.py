"""The Argo template of a `rollout()` step in a user's own Workflow.

The step submits a run for a cluster and waits for its result. Its pod runs `guards.runner.submitter.run_submit`.
"""

import json

from hera.workflows import Parameter

from guards.exits import Exit
from guards.parameters import ASKED
from guards.shared.naming import SUBMITTER
from guards.shared.submit_step import EXIT_CODE, FINDINGS, RUN, SUBMIT
from workflows.manifests import steps
from workflows.manifests.isolated import Script, isolated
from workflows.site import Site

TEMPLATE = "capi-rollout"
OF_THE_CLUSTER = ("clusterName", "clusterNamespace")
"""The run parameters that follow from the step's input `cluster`."""


@isolated
def template(site: Site) -> Script:
    """Return the template that all rollout steps of a Workflow share."""
    inputs = [Parameter(name="cluster"), Parameter(name="clusters")]
    inputs += [Parameter(name=spec.name, default="") for spec in ASKED if spec.name not in OF_THE_CLUSTER]
    fixed_inputs = steps.OWN | {"node": "{{node.name}}"}
    inputs += [Parameter(name=name, value=value) for name, value in fixed_inputs.items()]

    outputs = [
        steps.output(RUN, default=""),
        steps.output(EXIT_CODE, default=str(int(Exit.BUG))),
        steps.output(FINDINGS, default="[]"),
    ]

    # The user's Workflow does not have the pod settings of a run, so they are set on the template.
    pod = steps.pod(site)
    pull_secrets = [{"name": name} for name in pod["image_pull_secrets"] or ()]
    return steps.script(
        site,
        SUBMIT,
        inputs,
        name=TEMPLATE,
        title=None,  # the Argo UI shows the name of the user's step
        outputs=outputs,
        retry_strategy=steps.RETRY,
        service_account_name=SUBMITTER,
        automount_service_account_token=True,
        pod_security_context=pod["security_context"],
        node_selector=pod["node_selector"],
        tolerations=pod["tolerations"],
        priority_class_name=pod["pod_priority_class_name"],
        pod_spec_patch=json.dumps({"imagePullSecrets": pull_secrets}) if pull_secrets else None,
    )
