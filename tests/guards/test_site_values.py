"""An empty run parameter falls back to the cluster's value, then to the config file's default."""

import json
from datetime import timedelta

import pytest

from guards.flags import BadInput, read_parameters

VALUES = json.dumps(
    {
        "": {"workersTimeout": "3h", "stuckAfter": "40m"},
        "lab/homelab": {"workersTimeout": "4h"},
        "default/own": {"workersTimeout": "6h"},
    }
)


@pytest.mark.parametrize(
    ("given", "hours"),
    [
        ({"clusterName": "homelab", "clusterNamespace": "lab", "workersTimeout": ""}, 4),
        ({"clusterName": "homelab", "clusterNamespace": "lab", "workersTimeout": "5h"}, 5),
        ({"clusterName": "homelab", "workersTimeout": ""}, 3),
        ({"clusterName": "other", "clusterNamespace": "lab"}, 3),
        ({"clusterName": "own"}, 6),
    ],
)
def test_run_value_overrides_cluster_value_which_overrides_default(given: dict[str, str], hours: int) -> None:
    found = read_parameters({**given, "siteValues": VALUES})
    assert (found.workers_timeout, found.stuck_after) == (timedelta(hours=hours), timedelta(minutes=40))


BAD_YAML = ["text", "# nothing", "a: [", "a: 3", "a: *b", "1:\n  a: b", "a: !!python/name:os.system ''"]
BAD_VALUES = [
    "workerOrder: 1.10",
    "windows: [1]",
    "canary: {defaults: {}, db: 3}",
    "checks: [a]",
    "hooks: &a {all: *a}",
]


@pytest.mark.parametrize(
    "text",
    ["{", "[]", '{"lab/homelab": 3}', '{"": {"workersTimeout": null}}', *BAD_YAML]
    + [f"defaults:\n  {value}\n" for value in BAD_VALUES],
)
def test_malformed_parameter_with_the_config_file_values_raises_an_error_that_names_the_parameter(text: str) -> None:
    with pytest.raises(BadInput, match="siteValues: "):
        read_parameters({"clusterName": "homelab", "siteValues": text})
