"""The parts that users put into their own Workflows: a rollout as a step, a cluster's mutex, and pod settings.

These functions run while the user's program builds its Workflow with Hera, and contact no cluster:

    with Workflow(name="upgrade", entrypoint="main", **pod_settings(site)):
        with Steps(name="main"):
            rollout(site, "prod/lab")

When Argo later reaches the step, its pod submits a run as a separate Workflow, and waits for the result. That run needs
the cluster's mutex, so the step must not be inside a block that holds `mutex(site, "prod/lab")`.

The helpers report such mistakes while the Workflow is built. A cluster or a parameter can also be an *expression*, such
as `{{item}}`. Only Argo knows its value, so the step's pod validates it. A cluster's *key* is `NAMESPACE/NAME`.
"""

import os
import re
import warnings
from collections.abc import Callable, Mapping
from typing import Any, TypedDict, Unpack

from hera.workflows import DAG, Parallel, Step, Steps, Task, Workflow, models
from hera.workflows._context import _context  # Hera has no public way to get the enclosing Workflow
from pydantic.alias_generators import to_camel

from guards.flags import find_cluster, read_parameters, refuse_replacement_in_a_step
from guards.library.arguments import RunParameters
from guards.parameters import USER_PARAMETER_SPECS
from guards.shared.messages.cli_hints import INSTALL_HINT
from guards.shared.messages.text import short_repr
from guards.shared.naming import GUARDS_ACCOUNT, INSTANCE_LABEL, LOCK_NAMESPACE, SUBMITTER_ACCOUNT, instance_labels
from workflows.library.arguments import parameters_as_text
from workflows.library.errors import RunError, translate_errors
from workflows.manifests.argo import steps, submit_step
from workflows.manifests.pod_security import restricted_container_context, restricted_pod_context
from workflows.site import Site
from workflows.site.model import as_site
from workflows.site.sections.clusters import Cluster


class StepOptions(TypedDict, total=False):
    """The arguments of Hera's `Step` and `Task` that `rollout` passes on. Hera converts many types for some."""

    when: str | None
    depends: str | None
    dependencies: list[str] | None
    continue_on: models.ContinueOn | None
    hooks: dict[str, models.LifecycleHook] | None
    on_exit: Any
    with_items: Any
    with_param: Any
    with_sequence: models.Sequence | None


def rollout(
    site: Site | str | os.PathLike[str],
    cluster: str,
    parameters: RunParameters | None = None,
    *,
    name: str | None = None,
    **options: Unpack[StepOptions],
) -> Task | Any:
    """Add a step to the enclosing `Steps` or `DAG` that starts a run, waits, and succeeds only if the run did.

    It returns Hera's `Step` or `Task`, whose output parameters are `run`, `exit-code` and `findings`. It labels the
    Workflow with `argo.instanceID`. It refuses a cluster that can roll out ahead of the step: one in watch mode, or one
    whose trigger or backstop starts runs. If only Argo knows the cluster's name, the step fails instead.

    `argo retry` follows the same run again, whereas `argo resubmit` starts a new one. So does each attempt of a
    `retryStrategy` on the enclosing `Steps` or `DAG`. Under `templateReferencing: Strict`, put your steps into a
    WorkflowTemplate, and submit a Workflow that refers to it.

    Args:
        site: The configuration, or the path of its file. It must list `submitter` under `serviceAccounts`.
        cluster: A cluster of the config file, as `NAME` or `NAMESPACE/NAME`, or an Argo expression that gives one.
        parameters: As for `submit`, without `replaceMachine`. A value can be an Argo expression; an empty one keeps
            the default, except that `pools` without a name fails the step.
        name: The name of the step. Default: the cluster's, or `rollout` for an expression.
        options: Further arguments of Hera's `Step` or `Task`, such as `when`, `depends` or `with_items`.

    Raises:
        RunError: An argument is invalid, the cluster would not wait for the step, or the step could never run.
    """
    with translate_errors():
        site = as_site(site)
        workflow, block = _enclosing_blocks()
        _require_runnable(site, workflow)
        arguments = _cluster_arguments(site, cluster) | _run_arguments(parameters)
    _validate_options(options)
    if not _is_expression(cluster):
        _require_free_mutex(arguments["cluster"])

    name = _step_name(name, cluster)
    for target in _target_clusters(site, arguments["cluster"], options.get("with_items")):
        if why := submit_step.why_ahead_of_step(site, target):
            raise RunError(why)
    if site.argo.instance_id:
        own_labels = workflow.labels or {}
        workflow.labels = instance_labels(site.argo.instance_id) | own_labels
        if (instance := workflow.labels[INSTANCE_LABEL]) != site.argo.instance_id:
            warnings.warn(
                f"the Workflow has the instance ID {instance!r}, so the controller of argo.instanceID "
                f"{site.argo.instance_id} ignores it. Next: remove its label {INSTANCE_LABEL}",
                stacklevel=2,
            )

    step_class: Callable[..., Task | Step] = Task if isinstance(block, DAG) else Step
    return step_class(name=name, template=submit_step.build_submit_template(site), arguments=arguments, **options)


def mutex(site: Site | str | os.PathLike[str], cluster: str) -> models.Synchronization:
    """Return the `synchronization` with which your Workflow, or one of its templates, excludes the cluster's runs.

    Args:
        site: The configuration, or the path of its file.
        cluster: An enforced cluster, as `NAME` or `NAMESPACE/NAME`. Argo expressions need the second form.

    Raises:
        RunError: The cluster is unknown, or in watch mode, where Cluster API replaces machines without a run.
    """
    with translate_errors():
        site = as_site(site)
        key = _cluster_arguments(site, cluster)["cluster"]
    if _is_expression(cluster):
        _require_enforced_namespace(site, cluster)
    elif key not in map(_cluster_key, site.enforced):
        cause = f"cluster {key} is in watch mode, where Cluster API replaces machines whoever holds the mutex"
        raise RunError(f"{cause}. Next: remove enforce: false")
    return models.Synchronization(mutexes=[models.Mutex(namespace=LOCK_NAMESPACE, name=key)])


def pod_settings(site: Site | str | os.PathLike[str]) -> dict[str, Any]:
    """Return the keyword arguments with which your Workflow's pods start like those of a run.

    They hold the pull Secrets, node selector, tolerations and priority of `podTemplate`, and a user other than root.

    Args:
        site: The configuration, or the path of its file.
    """
    with translate_errors():
        settings = steps.shared_pod_settings(as_site(site))
    return {name: value for name, value in settings.items() if value is not None}


def guard_settings(site: Site | str | os.PathLike[str]) -> dict[str, Any]:
    """Return the keyword arguments of Hera's `script` for a step that calls `guards`.

    They hold the step image, the ServiceAccount `capi-rollout-guards`, restricted security contexts, a `/tmp` of 16 MiB
    in memory, and the mounts of the Secrets that the checks and `storage` entries of all clusters need.

    Args:
        site: The configuration, or the path of its file. It must list `guards` under `serviceAccounts`.

    Raises:
        RunError: The configuration is invalid, or does not export the ServiceAccount.
    """
    with translate_errors():
        site = as_site(site)
    if "guards" not in site.service_accounts:
        raise RunError(
            f"the step needs the ServiceAccount {GUARDS_ACCOUNT}. Next: add `serviceAccounts: [guards]` "
            "to the config file, then capi-rollout install"
        )
    return {
        "image": site.image.reference,
        "image_pull_policy": "IfNotPresent",
        "service_account_name": GUARDS_ACCOUNT,
        "volumes": steps.guard_volumes(site),
        "security_context": models.SecurityContext.model_validate(restricted_container_context()),
        "pod_security_context": models.PodSecurityContext.model_validate(restricted_pod_context()),
    }


def _require_enforced_namespace(site: Site, expression: str) -> None:
    """Raise RunError unless an expression such as `prod/{{item}}` could name an enforced cluster.

    A mutex with a wrong name would exclude no run, without any error. So the part that is already known is checked.
    """
    namespace = expression.partition("/")[0]
    namespaces = sorted({enforced.namespace for enforced in site.enforced})
    may_be_enforced = _is_expression(namespace) or namespace in namespaces
    if "/" not in expression or not may_be_enforced:
        raise RunError(
            f"{expression} names no namespace of an enforced cluster ({', '.join(namespaces) or 'none'}). Next: pass "
            "NAMESPACE/NAME, with an expression for either part"
        )


def _cluster_key(cluster: Cluster) -> str:
    return f"{cluster.namespace}/{cluster.name}"


def _is_expression(text: str) -> bool:
    """Return whether the text has an Argo tag, such as `{{item}}`, whose value is known only at run time."""
    return "{{" in text


def _enclosing_blocks() -> tuple[Workflow, Steps | Parallel | DAG]:
    """Return the Workflow and the innermost of Hera's `with` blocks that the caller has open. Raises RunError."""
    if blocks := _context.pieces:
        outermost, innermost = blocks[0], blocks[-1]
        if isinstance(outermost, Workflow) and isinstance(innermost, Steps | Parallel | DAG):
            return outermost, innermost
    raise RunError(
        "rollout() is not inside a Workflow's `with Steps(...)` or `with DAG(...)`. Next: move it there; "
        "to start a run at once, use submit()"
    )


def _require_runnable(site: Site, workflow: Workflow) -> None:
    """Raise RunError unless the submitter's ServiceAccount is exported, in the Workflow's namespace."""
    if "submitter" not in site.service_accounts:
        raise RunError(
            f"the step needs the ServiceAccount {SUBMITTER_ACCOUNT}. Next: add `serviceAccounts: [submitter]` "
            f"to the config file, then {INSTALL_HINT}"
        )
    if workflow.namespace not in (None, site.argo.namespace):
        raise RunError(
            f"the Workflow is in namespace {workflow.namespace}, but runs and {SUBMITTER_ACCOUNT} are in "
            f"{site.argo.namespace}. Next: pass namespace=site.argo.namespace to the Workflow"
        )


def _target_clusters(site: Site, cluster: str, with_items: object) -> list[Cluster]:
    """Return the clusters that the step rolls out, as far as they are known before Argo evaluates an expression."""
    if len(site.clusters) == 1:
        return list(site.clusters)  # any valid expression must name this one
    names = {cluster}
    if isinstance(with_items, list | tuple):
        pattern = cluster.replace(" ", "")  # Argo also accepts `{{ item }}`
        names = {pattern.replace("{{item}}", str(item)) for item in with_items}
    return [entry for entry in site.clusters if entry.name in names or _cluster_key(entry) in names]


def _cluster_arguments(site: Site, cluster: str) -> dict[str, str]:
    """Return the step's inputs that select the cluster. The pod looks an expression's value up in `clusters`."""
    if not isinstance(cluster, str):
        raise RunError(f"cluster is {short_repr(cluster)}, expected NAME or NAMESPACE/NAME")
    cluster_keys = [_cluster_key(entry) for entry in site.clusters]
    if _is_expression(cluster):
        return {"cluster": cluster, "clusters": ",".join(cluster_keys)}
    key = "/".join(find_cluster(cluster, cluster_keys))
    return {"cluster": key, "clusters": key}


def _run_arguments(parameters: RunParameters | None) -> dict[str, str]:
    """Return the run parameters as text. Literal values are validated here, and Argo expressions later in the pod."""
    parameter_texts = parameters_as_text(parameters)
    for name in submit_step.CLUSTER_PARAMETERS:
        if name in parameter_texts:
            raise RunError(f"the parameter {name} repeats the cluster. Next: pass NAMESPACE/NAME as the cluster")
    refuse_replacement_in_a_step(parameter_texts)
    literal_values = {name: text for name, text in parameter_texts.items() if text and not _is_expression(text)}
    # This raises BadInput for an invalid value. The parser also requires a cluster, so pass a placeholder.
    literals = read_parameters({"clusterName": "any", **literal_values})
    if _is_expression(parameter_texts.get("pools", "")):
        # The comma lets the pod tell an expression that has given no name from an input that was left out.
        return parameter_texts | {"pools": f"{parameter_texts['pools']},"}
    if "pools" in parameter_texts and not literals.pools:
        raise RunError("pools has no name. Next: name a pool, or leave it out to roll out all")
    return parameter_texts


def _validate_options(options: Mapping[str, object]) -> None:
    """Raise RunError for an option that is really a run parameter, or that `rollout` sets itself."""
    for key in options:
        if to_camel(key) in (spec.name for spec in USER_PARAMETER_SPECS):
            raise RunError(f'{key} is a run parameter. Next: pass {{"{to_camel(key)}": ...}} as the third argument')
        if key in ("arguments", "template", "template_ref", "inline"):
            raise RunError(f"rollout() sets the step's {key} itself. Next: pass run parameters as the third argument")


def _require_free_mutex(key: str) -> None:
    """Raise RunError if an enclosing block holds the mutex of the cluster NAMESPACE/NAME, which the run needs."""
    for block in _context.pieces or ():
        synchronization = getattr(block, "synchronization", None)  # `parallel()` has none
        if not synchronization:
            continue
        for held_mutex in synchronization.mutexes or ():
            if (held_mutex.namespace, held_mutex.name) == (LOCK_NAMESPACE, key):
                raise RunError(
                    f"the Workflow or template holds the mutex of {key}, so the run would wait for it for ever. "
                    "Next: move the mutex to the templates that need it"
                )


def _step_name(name: str | None, cluster: str) -> str:
    """Return the given name, or a default that is derived from the cluster. Raise RunError if it is invalid."""
    if not name:
        if _is_expression(cluster):
            return "rollout"
        _, _, cluster_name = cluster.rpartition("/")
        name = cluster_name.replace(".", "-")  # a Cluster's name may have dots, but a step's may not
    if not (isinstance(name, str) and re.fullmatch(r"[a-zA-Z0-9][-a-zA-Z0-9]*", name)):
        raise RunError(f"the step's name is {short_repr(name)}. Next: pass a name of letters, digits and hyphens")
    return name
