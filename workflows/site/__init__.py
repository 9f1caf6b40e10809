"""The config file `rollout.yaml`: its model, and loading it."""

from workflows.site.clusters import RESERVED_OVERLAYS, Cluster, Infrastructure
from workflows.site.hooks import Hook
from workflows.site.installation import Argo, EventBus, Events, Image, JetStream, Remediation
from workflows.site.model import Site, SiteError, SiteFile, load, schema
from workflows.site.notification import Notification
from workflows.site.pools import ControlPlane, Defaults, Pool
from workflows.site.storage import Storage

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
