"""Makes mypy verify the probes, which `prober` loads by name. No step imports this module."""

from guards.probes import disruption_budgets, hosts, images, references, successors, talos_config, volumes
from guards.probes.context import ProbeFunction

PROBES: list[ProbeFunction] = [
    disruption_budgets.disruption_budgets,
    hosts.hosts,
    images.images,
    references.references,
    successors.check_templates,
    talos_config.talos_config,
    volumes.last_copies,
    volumes.local_volumes,
]
