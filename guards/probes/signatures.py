"""Makes mypy verify the probes, which `prober` loads by name. No step imports this module."""

from guards.probes import disruption_budgets, hosts, images, references, successors, talos_config, volumes
from guards.probes.context import ProbeFunction

PROBES: list[ProbeFunction] = [
    disruption_budgets.check_disruption_budgets,
    hosts.check_hosts,
    images.check_images,
    references.check_references,
    successors.check_templates,
    talos_config.check_talos_config,
    volumes.check_last_copies,
    volumes.check_local_volumes,
]
