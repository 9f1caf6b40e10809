"""The config file `rollout.yaml`: its model, and loading it. Start with `keys` for the keys, and `model` for `load`.

To add a key that reaches the gate, that is, the steps that grant permits:

1. Declare it in `keys`, or in `sections/` for a cluster or a pool. If it needs enforce mode, say so in `unusable_keys`.
2. Turn it into a run parameter in `cluster_parameters`, and declare that in `guards/parameters.py`. The steps never
   read this file. The admission policy reads the RolloutPermit instead, which gets its settings from `strict`.
3. See whether `plan`, `rehearse`, `simulate` and `exporter/setting_notes.py` must know it, and run `scripts/fix`.

The modules `*_levels` combine what the top level, a cluster and a pool say about checks, hooks and storage.
"""

from workflows.site.model import Site, SiteError, SiteFile, load, schema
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
