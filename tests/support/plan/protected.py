"""Commits that scale a protected pool down, and the gate that protects it."""

import yaml

from tests.support.plan.enforced import SITE
from tests.support.verify.trees import CLUSTER
from workflows.manifests.admission import objects


def permit(**keys: object) -> dict[str, object]:
    return objects.build_rollout_permit(SITE, SITE.clusters[0].model_copy(update={"protect": True} | keys))


def gate(**keys: object) -> str:
    return f"---\n{yaml.safe_dump(permit(**keys))}"


ONE_LESS, TWO_LESS = (CLUSTER.replace("replicas: 4", f"replicas: {left}") for left in (3, 2))
