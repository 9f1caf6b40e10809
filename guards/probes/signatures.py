"""Makes mypy verify the probes, which `prober` loads by name. No step imports this module."""

from guards.probes import disruption_budgets, images, last_copies, local_volumes, references, successors, talos_config
from guards.probes.bare_metal import hosts
from guards.probes.context import ProbeFunction

PROBES: list[ProbeFunction] = [
    disruption_budgets.check_disruption_budgets,
    hosts.check_hosts,
    images.check_images,
    references.check_references,
    successors.check_templates,
    talos_config.check_talos_config,
    last_copies.check_last_copies,
    local_volumes.check_local_volumes,
]
