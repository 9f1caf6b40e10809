"""Config files for tests whose subject is not the safeguards."""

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


def without_safeguards(config):
    """Return the config, a dict, with an explicit `false` for each safeguard that it does not turn on."""
    asked = config.get("preconditions") or {}
    implied = {"localVolumes": bool(asked.get("allVolumes")), "workloads": bool(asked.get("nodeTest"))}
    return SAFEGUARDS_OFF | config | {"preconditions": PRECONDITIONS_OFF | implied | asked}
