"""Read the objects of Sidero Metal that configure a pool's next machine, as far as the caller's permissions allow."""

from typing import NamedTuple

from guards.core.model import Pool
from guards.judge.successor import Capabilities, ConfigObject
from guards.kube.access import CLUSTER_WIDE, SIDERO_GROUP
from guards.probes import talos_inputs
from guards.probes.config_objects import ignore_inaccessible, to_config_object
from guards.probes.context import ProbeContext
from guards.shared.preconditions import Probe, parse_probes


class SideroInputs(NamedTuple):
    """What an infrastructure template selects. A field is None or empty if it does not apply or was not read."""

    servers: tuple[ConfigObject, ...] | None
    server_class: ConfigObject | None
    environments: dict[str, ConfigObject]


def read_sidero_inputs(
    context: ProbeContext, pool: Pool, template: ConfigObject | None, capabilities: Capabilities, *, is_talos: bool
) -> SideroInputs:
    """Follow the references of the pool's infrastructure template. Another provider's template has none."""
    if template is None:
        return SideroInputs(servers=None, server_class=None, environments={})

    servers = None
    if is_talos and _may_read_servers(context, capabilities):
        servers = _read_servers(context, pool, template)

    server_class = None
    if _may_read_classes(context, capabilities):
        server_class = _read_server_class(context, template)

    environments = {}
    if (servers or server_class) and _has_probe(context, Probe.IMAGES):
        environments = context.read_once(talos_inputs.read_environments)
    return SideroInputs(servers, server_class, environments)


def _read_servers(context: ProbeContext, pool: Pool, template: ConfigObject) -> tuple[ConfigObject, ...] | None:
    """Return the Sidero Servers that an infrastructure template selects, or None if they are not read."""
    if template.spec.text("serverClassRef", "name") or template.spec.at("serverRef"):
        return talos_inputs.read_candidate_servers(context, pool, template)
    return None


def _read_server_class(context: ProbeContext, template: ConfigObject) -> ConfigObject | None:
    """Return the ServerClass that an infrastructure template selects, or None if it is not read."""
    class_name = template.spec.text("serverClassRef", "name")
    is_pinned = bool(template.spec.at("serverRef"))  # then Sidero ignores the class
    if class_name and not is_pinned:
        with ignore_inaccessible():
            class_kind = context.cluster.discovered(SIDERO_GROUP, "ServerClass")
            classes = context.list_by_name(class_kind, CLUSTER_WIDE)
            return to_config_object("ServerClass", class_name, classes.get(class_name), "spec")
    return None


def _may_read_servers(context: ProbeContext, capabilities: Capabilities) -> bool:
    # A run has only the permissions of its probes. `plan` has talosctl, and the user's permissions.
    return bool(capabilities.get_talosctl) or _has_probe(context, Probe.HOSTS)


def _may_read_classes(context: ProbeContext, capabilities: Capabilities) -> bool:
    checks_images = bool(capabilities.look_up_image) or _has_probe(context, Probe.IMAGES)
    return checks_images or _may_read_servers(context, capabilities)


def _has_probe(context: ProbeContext, probe: Probe) -> bool:
    return probe in parse_probes(context.parameters.preconditions)
