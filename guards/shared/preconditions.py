"""The names of the preconditions, and the run parameters `preconditions` and `waive`.

A *probe* reads the facts that a group of preconditions needs. `preconditions` lists the enabled probes, each with the
name of a Secret if it uses one, as in `references,disruptionBudgets=SECRET`.

A *waiver* lets a rollout continue although a precondition is not met. It is written as `RULE` for all objects, or as
`RULE/NAME`, where NAME may contain `*`.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from fnmatch import fnmatchcase
from itertools import chain

from guards.shared import node_test
from guards.shared.messages.rules import PRECONDITION_RULES, RuleId
from guards.shared.values import FrozenMap

_WAIVER = re.compile(r"(?P<rule>[a-z-]+)(?:/(?P<name>[-A-Za-z0-9._*/]{1,320}))?")
_WORKLOAD_NAME = re.compile(
    r"""
      (driver|label|resource|taint)/.+
    | cordon
    | [-a-z0-9*]+/([-a-z0-9.*]|NODE)+ # NAMESPACE/NAME, where NODE stands for the old or the new Node
    | [^/]*\*[^/]*                    # one word with a *, which can also match the slash
    """,
    re.VERBOSE,
)
"""The forms that NAME can take in the waiver `workload/NAME`."""
_PROBE_ENTRY = re.compile(r"(?P<probe>[A-Za-z]+)(?:=(?P<secret>[a-z0-9][-a-z0-9.]{0,252}))?")


class Probe(StrEnum):
    """The optional precondition checks that need more than the Cluster API objects, such as hosts or images.

    Each value is also the key that enables the check in `rollout.yaml`.
    """

    REFERENCES = "references"
    TALOSCTL = "talosctl"
    HOSTS = "hosts"
    IMAGES = "images"
    DISRUPTION_BUDGETS = "disruptionBudgets"
    LOCAL_VOLUMES = "localVolumes"
    STORAGE = "storage"
    """The only probe without a key under `preconditions`. Any entry under `storage` enables it."""


PER_MACHINE_PROBES: dict[Probe, tuple[RuleId, ...]] = {
    Probe.LOCAL_VOLUMES: ("local-volume", "unguarded-volume"),
    Probe.STORAGE: ("last-copy", "storage-setup"),
}
"""The probes that protect data, each with its rules. They hold only the machines on which the data may be stored."""
PER_MACHINE_RULES = tuple(chain.from_iterable(PER_MACHINE_PROBES.values()))
WORKLOADS_ENTRY = "workloads"
"""The entry in the run parameter `preconditions` that enables `preconditions.workloads`.

It is not a `Probe`, because the workloads are read in the background.
"""
NODE_TEST_ENTRY = "nodeTest"
"""The entry that enables `preconditions.nodeTest`, whose results are read with the workloads."""
_WAIVABLE_RULES = (*PRECONDITION_RULES, "workload", "stray-node")


@dataclass(frozen=True, slots=True)
class EnabledPreconditions:
    """The run parameter `preconditions`. It is false if it enables nothing."""

    probes: Mapping[Probe, str]
    """The name of each enabled probe's Secret, or ""."""
    workloads: bool
    node_test: bool

    def __bool__(self) -> bool:
        return bool(self.probes) or self.workloads or self.node_test


def parse_preconditions(text: str) -> EnabledPreconditions:
    """Parse a list such as `references,disruptionBudgets=SECRET,workloads`. Raises ValueError."""
    entries = text.split(",")
    probes = {}
    for entry in entries:
        if not entry or entry in (WORKLOADS_ENTRY, NODE_TEST_ENTRY):
            continue
        match = _PROBE_ENTRY.fullmatch(entry)
        if not match or match["probe"] not in set(Probe):
            raise ValueError(f"{entry!r} is not one of {', '.join(Probe)}, {WORKLOADS_ENTRY}, {NODE_TEST_ENTRY}")
        probes[Probe(match["probe"])] = match["secret"] or ""
    return EnabledPreconditions(
        FrozenMap(probes), workloads=WORKLOADS_ENTRY in entries, node_test=NODE_TEST_ENTRY in entries
    )


def validate_waiver(text: str) -> str:
    """Return the text if it is RULE or RULE/NAME. Raises ValueError."""
    match = _WAIVER.fullmatch(text)
    if not match or match["rule"] not in _WAIVABLE_RULES:
        rules = ", ".join(_WAIVABLE_RULES)
        raise ValueError(f"{text!r} is not RULE or RULE/NAME, where NAME may contain * and RULE is one of {rules}")

    name = match["name"]
    if match["rule"] == "workload" and name and not _WORKLOAD_NAME.fullmatch(name):
        forms = (
            "workload/NAMESPACE/NAME, workload/cordon, workload/driver/NAME, "
            "workload/label/KEY, workload/taint/KEY or workload/resource/NAME"
        )
        raise ValueError(f"{text!r} can match nothing; write {forms}")

    namespace, _, test = (name or "").partition("/")
    tests = (*node_test.NodeTest, node_test.DAEMON_SET)
    if namespace == node_test.NAMESPACE and not any(fnmatchcase(known, test) for known in tests):
        raise ValueError(f"{text!r} can match nothing; its last part must be one of {', '.join(tests)}")
    return text


def waiver_instructions(rule: str, *names: str) -> str:
    """Return instructions for waiving an unmet precondition."""
    waivers = ", ".join(f"{rule}/{name}" for name in names)
    return f"to waive it, add {waivers} to preconditions.waive, and run install"


def is_waived(waivers: Iterable[str], rule: str, name: str) -> bool:
    """Return whether a waiver covers this rule for the named object."""
    return any(waiver == rule or fnmatchcase(f"{rule}/{name}", waiver) for waiver in waivers)
