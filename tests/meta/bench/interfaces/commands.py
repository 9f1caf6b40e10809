"""The command lines that are timed, in the order in which they run: later ones need what earlier ones have done."""

from typing import NamedTuple

from tests.meta.bench.interfaces.lab import CLUSTER

ONE = f"--cluster {CLUSTER}"


class Command(NamedTuple):
    name: str
    """The command's words, and after a comma or as a flag what sets this row apart."""
    arguments: str = ""
    folder: str = "installed"
    is_repeatable: bool = True
    """False if a second call would find its work done."""
    exit_code: int | None = 0
    """None if the command does not end by itself. It is then killed after its first line of output."""

    @property
    def words(self) -> list[str]:
        return [*self.name.partition(",")[0].split(), *self.arguments.split()]


OFFLINE = (
    Command("--help"),
    Command("schema"),
    Command("export, the example", folder="example"),
    Command("export, a new fleet", folder="fleet", is_repeatable=False),
    Command("verify", ".", "repository"),
    Command("plan --git", "HEAD~..HEAD", "repository"),
    Command("rehearse healthy", folder="example"),
)
IMAGE = "--image registry.test/guards:1"
INSTALLING = (
    Command("init", IMAGE, "initialized", is_repeatable=False),
    Command("install --no-connect, the first", f"{IMAGE} --yes", is_repeatable=False),
    Command("install, connecting every cluster", "--yes", is_repeatable=False),
)
INSTALLED = (
    Command("connect", f"{ONE} --yes"),
    Command("doctor"),
    Command("status", ONE),
    Command("status --all"),
    Command("explain", ONE),
    Command("plan", ONE),
    Command("rehearse --from-cluster", ONE),
    Command("runs", ONE),
    Command("report", ONE),
    Command("gate open", f"{ONE} --pool {CLUSTER}-workers --reason benchmark --yes", is_repeatable=False),
    Command("gate close", ONE, is_repeatable=False),
    Command("gate skip, refused", f"{ONE} --replacement {CLUSTER}-cp-1 --yes", exit_code=3),
    Command("brake, at rest", f"{ONE} --yes"),
    Command("release, at rest", f"{ONE} --yes"),
)
DRILL = Command("drill", ONE, is_repeatable=False)
WITH_A_RUN = (
    Command("submit", ONE, is_repeatable=False),
    Command("watch, until its first line", f"{ONE} -o json", exit_code=None),
    Command("approve, refused", ONE, exit_code=3),
    Command("stop", ONE, is_repeatable=False),
)
UNINSTALL = Command("uninstall", "--yes", is_repeatable=False)
COMMANDS = (*OFFLINE, *INSTALLING, *INSTALLED, DRILL, *WITH_A_RUN, UNINSTALL)
