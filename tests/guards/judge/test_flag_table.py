"""The table of removed flags and feature gates, compared with the real programs of the three pinned versions.

Every command line ends with an argument on which the program exits before it listens or connects.
"""

import re
import subprocess
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import pytest
import yaml

from ci.cluster.settings import pins
from guards.judge import flag_table
from guards.shared.releases import KUBERNETES
from guards.shared.versions import Version, parse_minor_version
from tests.support.export.fixtures import TOOLS

pytestmark = pytest.mark.thorough
COMPONENTS = tuple(flag_table.REMOVED_FLAGS)
ADDED = {
    "WorkloadAwarePreemption": (1, 36),
    "PodGroupWorkloadExists": (1, 36),
    "JobValidation": (1, 36),
    "PodGroupPreemptionPolicy": (1, 37),
}
"""The removed names that are younger than the previous version of the lab."""
HIDDEN = re.compile(r'Mark(?:Deprecated|Hidden)\("([-\w]+)"')
GoModule = Callable[[str], Path]


@cache
def output(program: Path, *arguments: str) -> str:
    done = subprocess.run([program, *arguments], capture_output=True, text=True, check=False, timeout=120, env={})
    return done.stdout + done.stderr


@dataclass(frozen=True)
class Release:
    folder: Path
    tag: str

    @property
    def version(self) -> Version:
        found = parse_minor_version(self.tag)
        assert found
        return found

    def reached(self, since: dict[str, Version]) -> set[str]:
        return {name for name, version in since.items() if version <= self.version}

    def offers(self, removed: dict[str, Version]) -> set[str]:
        """Return the names that this version has got already, and has not lost yet."""
        return {name for name, version in removed.items() if ADDED.get(name, (1, 0)) <= self.version < version}

    def in_help(self, component: str, pattern: str) -> set[str]:
        return set(re.findall(pattern, output(self.folder / component, "--help"), re.MULTILINE))

    def listed_flags(self, component: str) -> set[str]:
        return self.in_help(component, r"^ {2,6}(?:-\w, )?--([\w-]+)")

    def mentioned(self, component: str, names: Iterable[str]) -> set[str]:
        """Return the names that occur in the program's file. It cannot know the others, which saves starting it."""
        content = (self.folder / component).read_bytes()
        return {each for each in names if each.encode() in content}

    def knows_flag(self, component: str, flag: str) -> bool:
        text = output(self.folder / component, f"--{flag}=1", "--no-such-flag")
        assert "unknown flag" in text or "invalid argument" in text
        return f"unknown flag: --{flag}" not in text

    def with_gates(self, component: str, gates: Iterable[str], *more: str) -> str:
        last = "--config=/dev/null/none" if component == flag_table.KUBELET else "--version"
        return output(self.folder / component, f"--feature-gates={','.join(sorted(gates))}", *more, last)

    def knows_gate(self, component: str, gate: str) -> bool:
        return f"unrecognized feature gate: {gate}" not in self.with_gates(component, [f"{gate}=true"])

    def locks(self, gates: set[str], *more: str) -> dict[str, bool]:
        """Return the values to which the API server has locked any of these gates."""
        found = {}
        for value in ("true", "false"):
            text = self.with_gates(flag_table.API_SERVER, (f"{each}={value}" for each in gates), *more)
            if unknown := re.search(r"unrecognized feature gate: (\w+)", text):  # the source misnames a few
                return self.locks(gates - {unknown[1]}, *more)
            found |= dict(re.findall(r"feature gate (\w+) to \w+, feature is locked to (\w+)", text))
        return {name: value == "true" for name, value in found.items()}

    def source(self, go_module: GoModule) -> Path:
        return go_module(f"k8s.io/kubernetes@{self.tag}")

    def gates(self, go_module: GoModule) -> set[str]:
        """Return the gates of the source. The help omits those that are stable or deprecated."""
        file = self.source(go_module) / "test/compatibility_lifecycle/reference/versioned_feature_list.yaml"
        names = self.mentioned(flag_table.API_SERVER, (each["name"] for each in yaml.safe_load(file.read_text())))
        return names | self.in_help(flag_table.API_SERVER, r"\b([A-Z]\w+)=true\|false") - {"AllAlpha", "AllBeta"}

    def hidden_flags(self, go_module: GoModule) -> set[str]:
        """Return the flags that the source keeps out of the help, of all components together."""
        own, staged = self.source(go_module), f"v0.{self.tag.removeprefix('v1.')}"
        folders = [own / "cmd" / each for each in COMPONENTS] + [own / "pkg/kubeapiserver", own / "pkg/controlplane"]
        folders += [
            go_module(f"k8s.io/{each}@{staged}") for each in ("apiserver", "controller-manager", "cloud-provider")
        ]
        files = (each for folder in folders for each in folder.glob("**/options/*.go") if "_test" not in each.name)
        return {word for each in files for word in HIDDEN.findall(each.read_text())}


@pytest.fixture
def current(tool: Callable[[str], str]) -> Release:
    return Release(Path(tool(flag_table.API_SERVER)).parent, pins()["K8S_VERSION"])


@pytest.fixture
def previous() -> Release:
    if not all((TOOLS / "previous" / each).exists() for each in COMPONENTS):
        pytest.skip("the previous Kubernetes version is not built; scripts/test --nodes builds it and runs this test")
    return Release(TOOLS / "previous", pins()["K8S_PREVIOUS_VERSION"])


@pytest.fixture
def upcoming() -> Release:
    if not all((TOOLS / "next" / each).exists() for each in COMPONENTS):
        pytest.skip("the next Kubernetes version is not built; ci/cluster/build.sh next builds it")
    return Release(TOOLS / "next", pins()["K8S_NEXT_VERSION"])


@pytest.fixture(params=[("previous", "current"), ("current", "upcoming")], ids="-".join)
def upgrade(request: pytest.FixtureRequest) -> tuple[Release, Release]:
    old, new = map(request.getfixturevalue, request.param)
    return old, new


@pytest.fixture(params=["previous", "current", "upcoming"])
def release(request: pytest.FixtureRequest) -> Release:
    found: Release = request.getfixturevalue(request.param)
    return found


def test_the_table_ends_with_the_newest_known_version_and_at_most_that_one_is_not_pinned() -> None:
    assert max(flag_table.REMOVED_GATES.values()) == KUBERNETES.newest
    assert parse_minor_version(pins()["K8S_NEXT_VERSION"]) in (KUBERNETES.newest, KUBERNETES.newest.add_minors(-1))


@pytest.mark.parametrize("component", COMPONENTS)
def test_a_flag_is_unknown_exactly_from_its_version_on(release: Release, component: str) -> None:
    flags, listed = flag_table.REMOVED_FLAGS[component], release.listed_flags(component)
    assert "feature-gates" in listed
    known = {each for each in release.mentioned(component, flags) if release.knows_flag(component, each)}
    assert known | (listed & flags.keys()) == flags.keys() - release.reached(flags)


def test_a_gate_is_unknown_exactly_from_its_version_on(release: Release) -> None:
    gates = flag_table.REMOVED_GATES
    known = {
        each
        for each in release.mentioned(flag_table.API_SERVER, gates)
        if release.knows_gate(flag_table.API_SERVER, each)
    }
    assert known == release.offers(gates)


@pytest.mark.parametrize("component", COMPONENTS)
def test_each_component_refuses_a_gate_that_was_just_removed_or_locked(release: Release, component: str) -> None:
    removed = min(name for name, since in flag_table.REMOVED_GATES.items() if since == release.version)
    assert not release.knows_gate(component, removed)
    name, value = min(
        (name, value) for name, (since, value) in flag_table.LOCKED_GATES.items() if since == release.version
    )
    assert "is locked to" in release.with_gates(component, [f"{name}={not value}"])
    assert "is locked to" not in release.with_gates(component, [f"{name}={value}"])


def locked_at(version: Version) -> dict[str, bool]:
    return {name: value for name, (since, value) in flag_table.LOCKED_GATES.items() if since <= version}


def test_the_locked_gates_are_those_of_the_table(release: Release, go_module: GoModule) -> None:
    removed = release.reached(flag_table.REMOVED_GATES)
    expected = {name: value for name, value in locked_at(release.version).items() if name not in removed}
    assert release.locks(release.gates(go_module) | expected.keys()) == expected


def test_emulation_lifts_new_locks_and_keeps_the_older_ones(release: Release) -> None:
    """It need not lift them all: Kubernetes may date a lock back."""
    before, removed = (1, release.version[1] - 1), release.reached(flag_table.REMOVED_GATES)
    gates = locked_at(release.version).keys() - removed
    found = release.locks(gates, f"--emulated-version=1.{before[1]}")
    assert locked_at(before).keys() - removed <= found.keys() < gates


def test_the_removed_admission_plugins_are_not_offered(release: Release) -> None:
    words = release.in_help(flag_table.API_SERVER, r"\b([A-Z]\w+)[,.]")
    assert "NodeRestriction" in words
    assert words & flag_table.REMOVED_PLUGINS.keys() == release.offers(flag_table.REMOVED_PLUGINS)


def test_no_gate_or_plugin_that_a_version_lost_is_missing(
    upgrade: tuple[Release, Release], go_module: GoModule
) -> None:
    old, new = upgrade
    candidates = old.gates(go_module) - new.gates(go_module)
    lost = {each for each in candidates if old.knows_gate(flag_table.API_SERVER, each)}
    lost -= {each for each in lost if new.knows_gate(flag_table.API_SERVER, each)}
    assert lost == new.reached(flag_table.REMOVED_GATES) - old.reached(flag_table.REMOVED_GATES)
    was, now = (
        {
            name
            for line in each.in_help(flag_table.API_SERVER, r"admission plugins: (.*?)\.")
            for name in line.split(", ")
        }
        for each in upgrade
    )
    assert "NodeRestriction" in was
    assert was - now <= flag_table.REMOVED_PLUGINS.keys()


@pytest.mark.parametrize("component", COMPONENTS)
def test_no_flag_that_a_version_lost_is_missing(
    upgrade: tuple[Release, Release], component: str, go_module: GoModule
) -> None:
    old, new = upgrade
    hidden = old.hidden_flags(go_module)
    assert hidden
    candidates = old.listed_flags(component) | old.mentioned(component, hidden)
    unlisted = candidates - new.listed_flags(component)
    lost = {each for each in unlisted if not new.knows_flag(component, each) and old.knows_flag(component, each)}
    flags = flag_table.REMOVED_FLAGS[component]
    assert lost == new.reached(flags) - old.reached(flags)
