"""The config file `rollout.yaml`: its model, and loading it. Start with `keys` for the keys, and `model` for `load`.

To add a key, follow "Adding a config key" in docs/design/architecture.md. The admission policy reads neither the config
file nor the run parameters. It reads the RolloutPermit, which gets its settings from `strict`.

The modules `*_levels` combine what the top level, a cluster and a pool say about checks, hooks and storage.
"""

from workflows.site.config_file import SiteError
from workflows.site.model import Site, SiteFile, load, schema
from workflows.site.sections.clusters import RESERVED_OVERLAYS, Cluster, Infrastructure
from workflows.site.sections.hooks import Hook
from workflows.site.sections.installation import Argo, EventBus, Events, Image, JetStream, Notification, Remediation
from workflows.site.sections.pools import ControlPlane, Defaults, Pool
from workflows.site.sections.storage import Storage

__all__ = [
    "RESERVED_OVERLAYS",
    "Argo",
    "Cluster",
    "ControlPlane",
    "Defaults",
    "EventBus",
    "Events",
    "Hook",
    "Image",
    "Infrastructure",
    "JetStream",
    "Notification",
    "Pool",
    "Remediation",
    "Site",
    "SiteError",
    "SiteFile",
    "Storage",
    "load",
    "schema",
]
