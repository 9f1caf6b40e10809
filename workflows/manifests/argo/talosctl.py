"""Provide the steps with `talosctl` from its official image, which has no shell and no `cp`.

A sidecar copies the program to a shared volume and exits. The step runs the copy and captures the output, which may
contain secrets.

With an init container, a failed image pull would keep the step from starting and from reporting the failure.
"""

from guards.parameters import SCOPES
from guards.shared.argo.step_names import WAIT_STEP
from guards.shared.argo.trials import DRILL_STEP
from guards.shared.naming import TALOSCTL_FOLDER, TALOSCTL_PATH
from workflows.manifests.metadata import Manifest
from workflows.manifests.talosctl_image import talosctl_image
from workflows.site import Site

_PRECONDITION_STEPS = ("preflight", *SCOPES, WAIT_STEP, DRILL_STEP)
_SIDECAR_NAME = "talosctl"
_SIZE_LIMIT = "512Mi"
"""The memory limit and volume size of the talosctl sidecar.

The binary is about 110 MB, and is read into memory whole when it is copied.
"""


def sidecar_image(site: Site) -> str | None:
    """Return the sidecar's image. None if the `talosctl` precondition is off, or no enforced cluster uses Talos."""
    image = talosctl_image(site)
    return image.reference if image else None


def with_talosctl(site: Site, template: Manifest) -> Manifest:
    """Return the WorkflowTemplate with the sidecar added to each step that evaluates preconditions."""
    image_reference = sidecar_image(site)
    if image_reference is None:
        return template

    steps = []
    for step in template["spec"]["templates"]:
        if _needs_talosctl(step):
            steps.append(with_sidecar(step, image_reference))
        else:
            steps.append(step)
    return template | {"spec": template["spec"] | {"templates": steps}}


def _needs_talosctl(step: Manifest) -> bool:
    if "script" not in step:
        return False
    verb = step["script"]["command"][-1]  # the command is `python -m guards VERB`
    return verb in _PRECONDITION_STEPS


def with_sidecar(step: Manifest, image_reference: str) -> Manifest:
    """Return a step's template with the sidecar, and with the volume that the step and the sidecar share."""
    script = step["script"]
    mount = {"name": _SIDECAR_NAME, "mountPath": TALOSCTL_FOLDER}
    resources = script["resources"]
    sidecar = {
        "name": _SIDECAR_NAME,
        "image": image_reference,
        "imagePullPolicy": "IfNotPresent",
        # Without a patch, this command writes its input unchanged.
        "command": ["/talosctl", "machineconfig", "patch", "/talosctl", "--output", TALOSCTL_PATH],
        "resources": {
            "requests": {"cpu": "10m", "memory": "32Mi"},
            "limits": resources["limits"] | {"memory": _SIZE_LIMIT},
        },
        "securityContext": script["securityContext"],
        "volumeMounts": [mount],
    }
    return step | {
        "script": script | {"volumeMounts": [*script["volumeMounts"], mount]},
        "sidecars": [sidecar],
        "volumes": [*step["volumes"], {"name": _SIDECAR_NAME, "emptyDir": {"sizeLimit": _SIZE_LIMIT}}],
    }
