"""Find the Talos configurations in an object."""

from guards.kube.access import TALOS_CONFIG_TEMPLATE, TALOS_CONTROL_PLANE
from guards.kube.capi.control_planes.talos import TALOS
from workflows.verify.objects import Object
from workflows.verify.rules.references import TEMPLATE_SPEC_PATH
from workflows.yamls.located import YamlNode


def find_talos_configs(item: Object) -> list[YamlNode]:
    """Return the TalosConfig specs in an object."""
    if item.is_kind(TALOS_CONFIG_TEMPLATE):
        specs = [item.root.at("spec", "template", "spec")]
    elif item.is_kind(TALOS_CONTROL_PLANE):
        specs = [item.root.at("spec", "controlPlaneConfig", role) for role in ("controlplane", "init")]
    elif item.is_kind(TALOS.template):
        specs = [item.root.at(*TEMPLATE_SPEC_PATH, "controlPlaneConfig", "controlplane")]
    else:
        return []
    return [spec for spec in specs if spec is not None]
