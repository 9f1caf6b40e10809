"""Helpers for remediation tests: a WorkflowTemplate with remediation enabled, and new machines that get stuck."""

import json
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

import yaml

from tests.system.cluster.support.credentials import talosconfig
from tests.system.cluster.support.labs import newer, roll
from tests.system.cluster.support.management import SITE, LabFailed, Management, Object, Run, wait_for, wait_for_lab
from tests.system.cluster.support.recording import Recording, noted, recording
from workflows import export
from workflows.site import load

TEMPLATE = "capi-rollout-remediating"
SECRET = "capi-rollout-talos"
QUICK = ("--stuck-after", "60s", "--poll-interval", "10s", "--workers-timeout", "15m", "--control-plane-timeout", "15m")
"""Submit flags with short timings: in-memory machines start in seconds, so one that takes a minute is stuck."""
CONTROL_PLANE = "cluster.x-k8s.io/control-plane"


def site_of(management: Management) -> Path:
    return management.folder / "remediating.yaml"


def install(management: Management, folder: Path) -> None:
    """Export the manifests with remediation enabled, and apply the RBAC and WorkflowTemplate under names that do not
    clash with other tests.
    """
    settings = {"remediation": {"enabled": True, "talosSecret": SECRET}, "parameters": {"remediate": "reboot-delete"}}
    site_of(management).write_text(yaml.safe_dump(yaml.safe_load(SITE.read_text()) | settings))
    export(load(site_of(management)), folder)
    overlay = folder / "overlay/management"
    rights = list(yaml.safe_load_all((overlay / "capi-rollout/rbac.yaml").read_text()))
    for binding in (each for each in rights if each["kind"] == "RoleBinding"):
        binding["metadata"]["name"] += "-remediating"  # or a later install would unbind our ServiceAccount
    management.apply(yaml.safe_dump_all(rights))
    built = yaml.safe_load_all(management.built(overlay / "argo-workflows"))
    template: Object = next(each for each in built if "synchronization" in each["spec"])  # not the drill's
    template["metadata"]["name"] = TEMPLATE
    management.apply(json.dumps(template))
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": SECRET, "namespace": "argo"}}
    management.apply(json.dumps(secret))


def variant(management: Management, name: str, **environment: str) -> str:
    """Apply a copy of the WorkflowTemplate with these environment variables set in its steps, and return its name."""
    template = management.get("workflowtemplate", TEMPLATE, "argo")
    kept = {key: template["metadata"][key] for key in ("namespace", "labels")}
    template["metadata"] = kept | {"name": f"{TEMPLATE}-{name}"}
    for step in template["spec"]["templates"]:
        if "script" in step:
            others = [row for row in step["script"].get("env", []) if row["name"] not in environment]
            step["script"]["env"] = others + [{"name": key, "value": value} for key, value in environment.items()]
    management.apply(json.dumps(template))
    return f"{TEMPLATE}-{name}"


def give_credential(management: Management, cluster: str) -> None:
    """Add this cluster's talosconfig to the Secret that the steps mount."""
    change = {"stringData": {f"default.{cluster}": talosconfig(management, cluster)}}
    management.patch("secret", SECRET, change, "argo")


def begin(management: Management, cluster: str, *flags: str, template: str = TEMPLATE) -> Run:
    """Start a run with remediation enabled, using the Workflow that `python -m workflows submit` would send."""
    where = ("--site", str(site_of(management)), "--cluster", cluster, "--cluster-namespace", "default")
    done = management.workflows("submit", *where, "--dry-run", "client", "-o", "json", *QUICK, *flags)
    assert done.returncode == 0, done.stderr
    body = json.loads(done.stdout)
    body["spec"]["workflowTemplateRef"]["name"] = template
    created = management.kubectl("create", "-f", "-", "-o", "name", stdin=json.dumps(body))
    return Run(management, created.strip().split("/")[-1])


def machines(management: Management, cluster: str, scope: str) -> list[Object]:
    """Return the cluster's Machines in one scope: control plane or workers."""
    found = management.list("machines", labels=f"cluster.x-k8s.io/cluster-name={cluster}")
    return [one for one in found if (CONTROL_PLANE in one["metadata"]["labels"]) == (scope == "control-plane")]


def annotate(management: Management, machine: str, **faults: str | None) -> None:
    """Set fault annotations for the fake Talos provider on a Machine, such as `node="hung"`.

    A value of None removes the fault.
    """
    change = {"metadata": {"annotations": {f"lab.talos/{key}": value for key, value in faults.items()}}}
    management.patch("machines", machine, change)


def _plan_births(management: Management, cluster: str, scope: str, faults: list[dict[str, str]]) -> None:
    management.patch(
        "clusters", cluster, {"metadata": {"annotations": {"lab.talos/births": json.dumps({scope: faults})}}}
    )


def is_born_with(machine: Object, faults: dict[str, str]) -> bool:
    """Return whether the fake Talos provider has applied the planned faults to the new Machine.

    Raises LabFailed if the Machine has different faults, or has a Node but no faults.
    """
    born, planned = noted(machine, "born"), json.dumps(faults, sort_keys=True, separators=(",", ":"))
    if born != planned and (born or "nodeRef" in machine.get("status", {})):
        raise LabFailed(f"{machine['metadata']['name']} was born with {born or 'no fault'}, expected {planned}")
    return bool(born)


@contextmanager
def born_late(management: Management, lab: str, count: int) -> Iterator[Recording]:
    """Record the cluster while its next `count` control-plane Nodes stay NotReady until the test clears the fault."""
    late = {"node": "not-ready"}
    _plan_births(management, lab, "control-plane", [late] * count)
    with recording(management, lab) as seen:
        try:
            yield seen
        finally:
            for machine in seen.new[:count]:
                is_born_with(machine, late)


def roll_into_a_fault(management: Management, cluster: str, scope: str, **faults: str) -> str:
    """Roll out the control plane or workers with faults such as `node="hung"` on the first new Machine, and return its
    name.
    """
    _plan_births(management, cluster, scope, [faults])
    known = {one["metadata"]["uid"] for one in machines(management, cluster, scope)}
    whole = {"control_plane": scope == "control-plane", "workers": scope == "workers"}
    roll(management, cluster, newer(management, cluster), **whole)

    def born() -> str | None:
        new = [one for one in machines(management, cluster, scope) if one["metadata"]["uid"] not in known]
        return str(new[0]["metadata"]["name"]) if new and is_born_with(new[0], faults) else None

    return str(wait_for_lab(f"a new machine of {cluster}, {scope}", born, 120, 1))


def reboots(management: Management, machine: str) -> int:
    """Return the number of reboot calls that this machine has received."""
    return reboots_of(management.get("machine", machine))


def reboots_of(machine: Object) -> int:
    return int(noted(machine, "reboot-calls") or 0)


def wait_for_line(who: str, read: Callable[[], str], words: tuple[str, ...], seconds: float) -> str:
    """Wait for a line from `read` that contains all `words`, and return it."""

    def line() -> str | None:
        return next((row for row in read().splitlines() if all(word in row for word in words)), None)

    return str(wait_for(f"{who} to say {words}", line, seconds, 2))


def wait_for_word(management: Management, run: Run, step: str, *words: str) -> str:
    """Wait for a log line of the step's running pod that contains all `words`, and return it."""

    def said() -> str:
        return management.api.log(run.pod(step), "argo", "main")

    return wait_for_line(f"{run.name}, step {step},", said, words, 180)


@contextmanager
def note(management: Management, kind: str, name: str, **notes: str) -> Iterator[None]:
    """Set these annotations on the object for the duration of the block."""
    management.patch(kind, name, {"metadata": {"annotations": notes}})
    try:
        yield
    finally:
        management.patch(kind, name, {"metadata": {"annotations": dict.fromkeys(notes)}})


def fault(management: Management, machine: str, **faults: str) -> AbstractContextManager[None]:
    """Inject these simulated Talos faults into the Machine for the duration of the `with` block."""
    return note(management, "machine", machine, **{f"lab.talos/{key}": value for key, value in faults.items()})
