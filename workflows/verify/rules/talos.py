"""Find the Talos configurations in an object."""

from guards.kube.access import TALOS_CONFIG_TEMPLATE, TALOS_CONTROL_PLANE
from guards.kube.capi.control_planes.talos import TALOS
from workflows.verify.objects import Object
from workflows.verify.rules.references import TEMPLATE
from workflows.yamls.located import Node


def configurations(item: Object) -> list[Node]:
    """Return the TalosConfig specs in an object."""
    if item.is_a(TALOS_CONFIG_TEMPLATE):
        found = [item.root.at("spec", "template", "spec")]
    elif item.is_a(TALOS_CONTROL_PLANE):
        found = [item.root.at("spec", "controlPlaneConfig", which) for which in ("controlplane", "init")]
    elif item.is_a(TALOS.template):
        found = [item.root.at(*TEMPLATE, "controlPlaneConfig", "controlplane")]
    else:
        return []
    return [each for each in found if each is not None]
