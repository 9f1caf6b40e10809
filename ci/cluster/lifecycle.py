"""Start and stop the test cluster.

Its component groups ("levels") start in order, and teardown leaves nothing behind.
"""

import fcntl
import shutil
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from ci.cluster import api, argo, capi, events, gitops, host, network, pods
from ci.cluster.processes import Program, Record, records, run, say, stop
from ci.cluster.settings import HERE, KIND, LEVELS, LOGS, STATE, ClusterError

LOCK = STATE.with_suffix(".lock")
LEVEL = STATE / "level"
"""The file that lists the test cluster's running component groups ("levels"), one per line, each added once it is fully
up.
"""
THROWN_AWAY = (
    "etcd", "containerd", "kubelet", "cni", "pod-logs", "volume-plugins", "nats", "processes", "level", "cgroup",
    "argocd",
)  # fmt: skip
"""Entries of the state folder that teardown removes. Keys and logs are kept."""
BUILDS = {
    "api": ("etcd", "k8s"),
    "argo": ("argo",),
    "pods": (),
    "capi": ("capi", "talos", "lab"),
    "events": ("events", "nats"),
    "gitops": ("tools", "argocd"),
}
MODULES = {"api": api, "argo": argo, "pods": pods, "events": events, "gitops": gitops}


@contextmanager
def alone() -> Iterator[None]:
    """Hold a file lock, so that only one `up` or `down` runs at a time on this host."""
    with LOCK.open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            say("another `scripts/cluster` is at work, waiting for it")
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def levels_up() -> tuple[str, ...]:
    return tuple(LEVEL.read_text().split()) if LEVEL.exists() else ()


def reachable(level: str) -> tuple[str, ...]:
    return LEVELS[: LEVELS.index(level) + 1]


@network.outside()  # builds and manifests may need downloads
def up(level: str, talos_lab_flags: tuple[str, ...]) -> None:
    """Start the test cluster's components up to at least `level`, restarting any process whose flags have changed."""
    wanted = reachable(level)
    if "pods" in wanted:
        pods.check()
    build(*(group for each in wanted for group in BUILDS[each]))
    with alone():
        if KIND.exists():
            raise ClusterError("there is one cluster per machine, and it runs on kind; next: scripts/cluster down")
        if not (healthy() and levels_up()):  # a start that failed early leaves processes, but no level
            tear_down()
        standing = levels_up()
        api.prepare(fresh=not standing)
        with ThreadPoolExecutor(1) as background:  # images are imported while the API comes up
            loaded = background.submit(pods.prepare) if "pods" in wanted and "pods" not in standing else None
            for each in reachable(max((level, *standing), key=LEVELS.index)):
                if each == "pods" and loaded:
                    loaded.result()
                reach(each, talos_lab_flags, standing=each in standing)
            run(*api.programs())
        say(f'up at level {levels_up()[-1]}; next: eval "$(scripts/cluster env)"')


def build(*groups: str) -> None:
    """Run build.sh for these groups of binaries. It returns quickly if they are already built."""
    done = subprocess.run([HERE / "build.sh", *groups], check=False)
    if done.returncode:
        raise ClusterError(f"building {' '.join(groups)} failed, see above; next: scripts/install --cluster")


def healthy() -> bool:
    """Return whether the test cluster was started and all of its non-restartable processes are alive.

    If not, `up` recreates the cluster.
    """
    found = [record for record in records() if record.name not in gitops.RESTARTABLE]
    for record in found:
        if not record.alive():
            say(f"{record.name}: not running any more; starting afresh")
    return bool(found) and all(record.alive() for record in found)


def reach(level: str, talos_lab_flags: tuple[str, ...], *, standing: bool) -> None:
    if standing:
        run(*programs(level, talos_lab_flags))
        return
    if level == "capi":
        capi.up(talos_lab_flags)
    else:
        MODULES[level].up()
    with LEVEL.open("a") as file:
        print(level, file=file)


def programs(level: str, talos_lab_flags: tuple[str, ...]) -> tuple[Program, ...]:
    if level == "capi":
        return capi.programs(talos_lab_flags)
    found: tuple[Program, ...] = MODULES[level].programs()
    return found


def down(*, purge: bool) -> None:
    with alone():
        tear_down()
        if purge:
            shutil.rmtree(STATE, ignore_errors=True)
    say("down")


def tear_down() -> None:
    """Stop all processes, undo the changes to the host and delete the cluster's data. This is idempotent."""
    STATE.mkdir(parents=True, exist_ok=True)
    stop(*records())
    host.restore()
    for name in THROWN_AWAY:
        remove(STATE / name)


def remove(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def status() -> tuple[list[str], bool]:
    """Return one line per process (name, PID, state, log), and whether all of them are running."""
    found = records()
    return [line(record) for record in found], bool(found) and all(record.alive() for record in found)


def line(record: Record) -> str:
    state = "running" if record.alive() else "DEAD"
    return f"{record.name:<30} {record.pid:>8}  {state:<8} {LOGS / record.name}.log"
