"""The names of the Argo templates, steps and outputs with which a run is suspended, queued, ended and submitted.

A pod cannot suspend its own Workflow. A step that must wait for an approval or a maintenance window therefore exits
with the `SUSPENSION_OUTPUTS` set. Argo then runs the `waiting` template, and afterwards starts the step again.
"""

APPROVAL_TEMPLATE = "wait-for-approval"
"""The name of the Argo Suspend template that lasts until a person resumes the Workflow."""
WINDOW_TEMPLATE = "wait-for-window"
"""The name of the Argo Suspend template with which earlier releases waited for a maintenance window."""
WAIT_STEP = "wait"
"""The name of the step that keeps monitoring the cluster while a run waits, for example for an approval."""
WAITING_TEMPLATE = "waiting"
"""The name of the Steps template that runs the `wait` step in parallel with the Suspend step for an approval."""
CONTINUE_STEP = "continue"
"""The name of the Workflow step that resumes rolling out the control plane or the workers after a suspension."""

SUSPEND_OUTPUT = "suspend"
REASON_OUTPUT = "reason"
KEY_OUTPUT = "key"
TITLE_OUTPUT = "title"
SUSPENSION_OUTPUTS = (SUSPEND_OUTPUT, REASON_OUTPUT, KEY_OUTPUT, TITLE_OUTPUT)
"""The names of the output parameters with which a step asks the Workflow to suspend.

`suspend` is empty for no suspension, `indefinite` to wait until a person resumes the run, or a duration. `title` is the
name under which the suspension appears in the Argo UI.
"""

RULE_KEY_PREFIX = "rule="
"""The prefix of the output `key` for a timed suspension. The ID of the rule follows, as in `rule=window`."""
INDEFINITE = "indefinite"
RELEASED_OUTPUT = "released"
"""The name of the output parameter with which the `wait` step cancels a pending request for approval.

Its value is the ID of the Argo Suspend node that waits for the approval. Setting it ends that node without approving
the rollout.
"""

QUEUE_TEMPLATE = "queue"
"""The name of the Argo template that acquires the `maxConcurrentClusters` semaphore, and of the step that calls it."""
QUEUE_TEMPLATES = (QUEUE_TEMPLATE, f"{QUEUE_TEMPLATE}-control-plane", f"{QUEUE_TEMPLATE}-workers")
"""The names of the Argo templates that acquire the `maxConcurrentClusters` semaphore.

There is one for the control plane and one for the workers. A third, for the whole run, was used only by earlier
releases.
"""
ENFORCED_OUTPUT = "enforced"
"""Name of the preflight output that is 1 in enforce mode and 0 in watch mode."""
SEMAPHORE_CONFIG_MAP = "capi-rollout-semaphore"
"""The name of the semaphore's ConfigMap in the runs' namespace."""
SEMAPHORE_KEY = "maxConcurrentClusters"
"""The key of that ConfigMap that holds the limit."""

CONCLUDE_STEP = "conclude"
"""The name of the Workflow step that revokes all permits and computes the input of the `afterRollout` hooks."""
NOT_TERMINATED_STEP = "not-terminated"
"""The name of the entrypoint's last step."""
ENDING_TEMPLATE = "ending"
"""The name of the template of the step `NOT_TERMINATED_STEP`, if there are `afterRollout` hooks."""
HOOKS_ENDED_STEP = "hooks-not-terminated"
"""The name of the step in `ENDING_TEMPLATE` that fails if the run was shut down during the `afterRollout` hooks."""

SUBMIT_VERB = "submit"
"""The subcommand of `python -m guards` that the step's pod runs."""

# The step's output parameters. Users' Workflows refer to them, so these names must not change.
RUN_OUTPUT = "run"
EXIT_CODE_OUTPUT = "exit-code"
FINDINGS_OUTPUT = "findings"
