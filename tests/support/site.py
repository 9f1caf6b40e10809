"""Config files for tests whose subject is not the safeguards."""

import json

PRECONDITIONS_OFF = dict.fromkeys(
    (
        "references",
        "talosctl",
        "hosts",
        "images",
        "disruptionBudgets",
        "localVolumes",
        "allVolumes",
        "workloads",
        "nodeTest",
    ),
    False,
)
SAFEGUARDS_OFF = {"enforce": False, "protect": False, "tryHooks": False, "backstop": False}


def only(**asked):
    """Return `preconditions` with these keys and what they extend, and with all others off."""
    implied = {"localVolumes": bool(asked.get("allVolumes")), "workloads": bool(asked.get("nodeTest"))}
    return PRECONDITIONS_OFF | implied | asked


def only_line(**asked):
    """Return the same as a line of YAML."""
    return f"preconditions: {json.dumps(only(**asked))}\n"


def without_safeguards(config):
    """Return the config, a dict, with an explicit `false` for each safeguard that it does not turn on."""
    return SAFEGUARDS_OFF | config | {"preconditions": only(**config.get("preconditions") or {})}
