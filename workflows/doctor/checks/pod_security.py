"""Check that the runs' namespace admits the containers that Argo adds to every pod, and a generated EventBus.

Argo's containers get only the controller's `executor.securityContext`, which is empty by default. `drill` tests the
pods of hooks.
"""

import json
from collections.abc import Iterator

from guards.kube.fields import get_dict, get_field, get_label, get_str, get_str_list
from guards.kube.ports import Object
from guards.shared.messages.cli_hints import INSTALL_HINT
from workflows.doctor.checks.argo import find_responsible_controllers
from workflows.doctor.controllers import config_map_of
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, EVENT_BUS, NAMESPACE
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.manifests.pod_security import restricted_container_context

LABEL_PREFIX = "pod-security.kubernetes.io"
_FORBIDDEN_VALUES = {"privileged": True, "runAsNonRoot": False, "runAsUser": 0, "procMount": "Unmasked"}
_LENIENT_LEVELS = (None, "privileged", "baseline")  # Kubernetes treats any other value of a label as `restricted`


def check_pod_security(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check the executor and the EventBus, if their namespace asks for the Pod Security level `restricted`."""
    name = facts.site.argo.namespace
    if facts.get(NAMESPACE, ALL_NAMESPACES, name) is None:
        yield warning_row(f"namespace {name} does not exist, so its labels are unknown")
    elif mode := _restricting_mode(facts, name):
        label_text = f"namespace {name} has {LABEL_PREFIX}/{mode}=restricted"
        yield from _check_executor(facts, label_text, enforced=mode == "enforce")
    else:
        yield good(f"not needed: no label of namespace {name} asks for restricted (a cluster's default is not visible)")
    yield from _check_event_bus(facts)


def _restricting_mode(facts: DoctorFacts, name: str) -> str:
    """Return the first of `enforce`, `warn` and `audit` that the namespace sets to `restricted`, or "" if none."""
    namespace = facts.get(NAMESPACE, ALL_NAMESPACES, name) or {}
    for mode in ("enforce", "warn", "audit"):
        if get_label(namespace, f"{LABEL_PREFIX}/{mode}") not in _LENIENT_LEVELS:
            return mode
    return ""


def _check_executor(facts: DoctorFacts, label_text: str, *, enforced: bool) -> Iterator[ResultRow]:
    """Check the security context that each responsible controller gives to Argo's containers.

    `label_text` describes the namespace's label for the messages. Unless it is `enforced`, a violation only warns.
    """
    controllers = find_responsible_controllers(facts)
    if not controllers:
        yield warning_row(
            f"{label_text}; no Deployment runs a controller for the runs, so executor.securityContext is unknown"
        )

    for controller in controllers:
        namespace, config_map = config_map_of(controller.deployment)
        setting = f"executor.securityContext in ConfigMap {namespace}/{config_map}"
        context = get_dict(controller.get_config_section("executor"), "securityContext")
        violations = ", ".join(_find_violations(context))
        if not violations:
            yield good(f"{label_text}, which {setting} meets")
            continue

        message = f"{label_text}, but {setting} {violations}"
        executor = json.dumps({"securityContext": restricted_container_context()})
        fix = f"{controller.format_edit_command('executor.securityContext')}; executor: {executor}"
        if not enforced:
            yield warning_row(f"{message}, so Argo's containers violate it", fix)
        elif get_dict(controller.get_config_section("workflowDefaults"), "spec").get("podSpecPatch"):
            yield warning_row(f"{message}, and doctor does not evaluate workflowDefaults.spec.podSpecPatch", fix)
        else:
            yield failure_row(f"{message}, so every pod of a run is refused, also the one that notifies", fix)


def _find_violations(context: Object) -> Iterator[str]:
    """Yield how a container's security context violates `restricted` in one of our pods."""
    if get_field(context, "allowPrivilegeEscalation") is not False:
        yield "lacks allowPrivilegeEscalation: false"
    if "ALL" not in get_str_list(context, "capabilities", "drop"):
        yield "does not drop ALL capabilities"
    added = set(get_str_list(context, "capabilities", "add"))
    added.discard("NET_BIND_SERVICE")  # the only capability that `restricted` allows
    if added:
        yield f"adds {' and '.join(sorted(added))}"

    for key, forbidden in _FORBIDDEN_VALUES.items():
        if get_field(context, key) == forbidden:
            yield f"has {key}: {json.dumps(forbidden)}"
    for key in ("seccompProfile", "appArmorProfile"):
        if get_str(context, key, "type") == "Unconfined":
            yield f"has an Unconfined {key}"


def _check_event_bus(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Report a generated EventBus that runs as root in a restricted namespace.

    The applied EventBus passes if it has any security context, because the user may have added one with a patch.
    """
    site = facts.site
    bus = site.events.event_bus
    if not site.has_trigger or bus.jetstream is None:
        return  # `export` generates no EventBus
    if bus.jetstream.restricted:
        return

    namespace = site.trigger_namespace
    mode = _restricting_mode(facts, namespace)
    if not mode:
        return

    applied = facts.get(EVENT_BUS, namespace, bus.name) or {}
    if get_dict(applied, "spec", "jetstream", "securityContext"):
        return

    label_text = f"namespace {namespace} has {LABEL_PREFIX}/{mode}=restricted"
    message = f"{label_text}, but EventBus {namespace}/{bus.name} runs as root"
    fix = f"set events.eventBus.jetstream.restricted: true in rollout.yaml, then {INSTALL_HINT}"
    if mode == "enforce":
        yield failure_row(f"{message}, so its next pods are refused", fix)
    else:
        yield warning_row(message, fix)
