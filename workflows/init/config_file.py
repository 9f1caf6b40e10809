"""Choose the Clusters of a new config file, and create that file."""

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from guards.exits import Exit
from guards.kube.api.client import Client
from guards.kube.ports import Object
from workflows.init import found, storage
from workflows.init.found import Cluster
from workflows.init.text import SCHEMA_FILE
from workflows.site import schema
from workflows.terminal.console import Problem, say
from workflows.terminal.notes import ClusterNote, merged
from workflows.terminal.options import load_site


def clusters(
    client: Client, controllers: list[Object], wanted: str | None, access: storage.Access = (None, None)
) -> list[Cluster]:
    """Return the Clusters to write into the new config file, and print why each other Cluster is left out."""
    there = list(found.clusters(client, controllers))
    chosen = [each for each in there if each.machines and wanted in (None, each.name, str(each))]
    left_out = []
    for cluster in there:
        if cluster not in chosen:
            reason = "not selected by --cluster" if cluster.machines else cluster.notes[0]
            left_out.append(ClusterNote(str(cluster), f"left out: {reason}"))
    for note in merged(left_out):
        say(note)
    if not chosen:
        what = f"Cluster {wanted}" if wanted else "Cluster"
        raise Problem(Exit.REFUSED, f"found no supported {what}. Next: check --context and --cluster")
    return storage.with_storage(client, chosen, access)


def write(site: Path, text: str, then: Callable[[], None] | None = None) -> None:
    """Create the config file, and remove it again if it is invalid or `then` fails, so that the command can be
    repeated.
    """
    try:
        with site.open("x", encoding="utf-8") as file:
            file.write(text)
    except FileExistsError as error:
        raise Problem(Exit.REFUSED, f"{site} already exists. Next: edit it, or add --site FILE") from error
    except OSError as error:
        raise Problem(Exit.REFUSED, f"{site}: cannot be written ({error.strerror})") from error
    try:
        load_site(site)
        if then:
            then()
        _write_schema(site.parent)
    except BaseException:
        site.unlink()
        raise


def _write_schema(folder: Path) -> None:
    """Write the schema that the config file's first line names, unless that file exists."""
    with suppress(FileExistsError), (folder / SCHEMA_FILE).open("x", encoding="utf-8") as file:
        file.write(schema())
