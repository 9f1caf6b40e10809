"""A config file with preconditions, and the permissions that its export grants."""

from workflows.manifests import rbac
from workflows.site import Site


def site(kind: str, *, hosts: bool = True, runs: str = "argo") -> Site:
    infrastructure = {"version": "v1", "machines": kind, "templates": f"{kind}Template"}
    return Site.model_validate(
        {
            "argo": {"namespace": runs},
            "image": {"tag": "test"},
            "enforce": True,
            "bundle": True,
            "preconditions": {"references": True, "hosts": hosts},
            "clusters": [{"name": "homelab", "infrastructure": infrastructure}],
        }
    )


def granted(config: Site) -> set[tuple[str, str, str]]:
    """Return the namespace, resource and verb of each permission."""
    return {
        (role["metadata"].get("namespace", ""), resource, verb)
        for role in rbac.build_manifests(config)
        for rule in role.get("rules", ())
        for resource in rule["resources"]
        for verb in rule["verbs"]
    }
