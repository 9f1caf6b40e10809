"""scripts/cluster: a management cluster for tests on this machine."""

import argparse
import os
import sys

from ci.cluster import lab, lifecycle, network, pods, record, settings
from ci.cluster.capi import talos_lab
from ci.cluster.edits import record as edits
from ci.cluster.kind import cluster as kind
from ci.cluster.kind import talos
from ci.cluster.nodes import lab as nodes
from ci.cluster.processes import records, run
from ci.cluster.settings import BIN, KIND, LEVELS, ClusterError, kubeconfig


def parser() -> argparse.ArgumentParser:
    top = argparse.ArgumentParser(prog="scripts/cluster", description=__doc__)
    verbs = top.add_subparsers(dest="verb", required=True)
    up = verbs.add_parser("up", help="bring it up at this level, each containing the ones before")
    up.add_argument("level", nargs="?", choices=LEVELS, default="capi")
    up.add_argument("--provider", choices=("processes", "kind"), default="processes", help="kind needs a Docker daemon")
    lab_flags(up)
    down = verbs.add_parser("down", help="stop everything, undo every change to this machine")
    down.add_argument("--purge", action="store_true", help="also remove keys and logs")
    verbs.add_parser("status", help="one line for each thing that should run; exit 1 unless all do")
    verbs.add_parser("env", help='for eval "$(scripts/cluster env)"')
    inside = verbs.add_parser("exec", help="run a command in the cluster's network, to reach pods and Talos machines")
    inside.add_argument("program")
    inside.add_argument("arguments", nargs=argparse.REMAINDER)
    verbs.add_parser("image", help="build the step image of this tree, import it if pods run, print its reference")
    new = verbs.add_parser("lab", help="create a workload cluster of 3 + 3 in-memory machines")
    new.add_argument("kind", choices=lab.KINDS)
    new.add_argument("name")
    new.add_argument("-n", "--namespace", default="default")
    new.add_argument("--print", action="store_true", help="only print the manifest")
    real = verbs.add_parser(
        "nodes", help="create a kubeadm cluster of 3 + 3 real nodes in Docker, and kind to manage it"
    )
    real.add_argument("name", nargs="?", default="nodes", help="of the Cluster and its namespace; default: nodes")
    recording = verbs.add_parser("record", help="renew the recorded objects of a rollout, or the verdicts on edits")
    recording.add_argument("kind", choices=(*lab.KINDS, "edits"))
    gone = verbs.add_parser("delete-lab", help="delete a workload cluster and wait")
    gone.add_argument("name")
    gone.add_argument("-n", "--namespace", default="default")
    lab_flags(verbs.add_parser("talos-lab", help="restart talos-lab with these flags; it finds its machines again"))
    return top


def lab_flags(command: argparse.ArgumentParser) -> None:
    command.add_argument("--node-ready", default="0s", metavar="DURATION", help="how long a new Node stays NotReady")
    command.add_argument("--reboot", default="15s", metavar="DURATION", help="how long a rebooted machine stays away")
    command.add_argument("--boot", default="3s", metavar="DURATION", help="shortest boot sequence")


def flags_of(arguments: argparse.Namespace) -> tuple[str, ...]:
    return "--node-ready", arguments.node_ready, "--reboot", arguments.reboot, "--boot", arguments.boot


def main() -> int:
    arguments = parser().parse_args()
    try:
        return run_verb(arguments)
    except ClusterError as error:
        print(f"scripts/cluster: {error}", file=sys.stderr)
        return 1


def run_verb(arguments: argparse.Namespace) -> int:
    match arguments.verb:
        case "up" if arguments.provider == "processes":
            lifecycle.up(arguments.level, flags_of(arguments))
        case "up":
            kind.up(arguments.level, flags_of(arguments))
        case "lab" if arguments.print:
            print(lab.manifest(arguments.kind, arguments.name, arguments.namespace), end="")
        case "lab":
            lab.create(arguments.kind, arguments.name, arguments.namespace)
        case "nodes":
            nodes.up(arguments.name)
        case "delete-lab":
            lab.delete(arguments.name, arguments.namespace)
        case "env":
            return environment()
        case _ if KIND.exists():
            return on_kind(arguments)
        case _:
            return on_processes(arguments)
    return 0


def on_processes(arguments: argparse.Namespace) -> int:
    """Run the subcommand against the test cluster that consists of local processes, and return its exit code."""
    match arguments.verb:
        case "down":
            lifecycle.down(purge=arguments.purge)
        case "status":
            return tell(*lifecycle.status())
        case "image":
            print(pods.step_image().reference)
        case "exec":
            execute(arguments.program, arguments.arguments)
        case "record":
            print(edits.record() if arguments.kind == "edits" else record.record(arguments.kind))
        case "talos-lab":
            run(talos_lab(flags_of(arguments)))
    return 0


def on_kind(arguments: argparse.Namespace) -> int:
    """Run the `scripts/cluster` subcommand against the kind-based test cluster, and return its exit code."""
    match arguments.verb:
        case "down":
            kind.down()
        case "status":
            return tell(*kind.status())
        case "image":
            print(kind.step_image())
        case "talos-lab":
            talos.up(flags_of(arguments))
        case verb:
            raise ClusterError(f"{verb} needs the cluster of processes, and kind runs; next: scripts/cluster down")
    return 0


def execute(program: str, arguments: list[str]) -> None:
    """Replace this process with a command in the cluster's network namespace."""
    if not records():
        raise ClusterError("the cluster is down; next: scripts/cluster up")
    try:
        network.enter()
        os.execvpe(program, [program, *arguments], settings.environment())  # noqa: S606  the caller's own command
    except OSError as error:
        raise ClusterError(f"{program}: {error.strerror}") from error


def tell(lines: list[str], whole: bool) -> int:
    print("\n".join(lines) or "the cluster is down; next: scripts/cluster up")
    return 0 if whole else 1


def environment() -> int:
    if not kubeconfig().exists() or not (KIND.exists() or records()):
        print("scripts/cluster: the cluster is down; next: scripts/cluster up", file=sys.stderr)
        return 1
    print(f'export KUBECONFIG="{kubeconfig()}"\nexport PATH="{BIN}:$PATH"')
    return 0


if __name__ == "__main__":
    sys.exit(main())
