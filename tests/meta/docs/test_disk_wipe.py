"""The advice of docs/storage.md on wiping disks works as it is written. Its commands run on loop devices."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

pytestmark = pytest.mark.thorough
ROOT = Path(__file__).parents[3]
PAGE = (ROOT / "docs/storage.md").read_text(encoding="utf-8")
SECTION = PAGE.partition("### How to wipe a disk")[2].partition("\n## ")[0]
IDENTIFY, WIPE = re.findall(r"```sh\n(.*?)```", SECTION, re.DOTALL)
(TIMEOUTS,) = re.findall(r"```yaml\n(.*?)```", SECTION, re.DOTALL)
MIB, GIB = 1 << 20, 1 << 30
UUID = "0b9e1c2d-1111-2222-3333-444455556666"
LABEL = f"bluestore block device\n{UUID}\n".encode()
OFFSETS = [gib * GIB + shift for gib in (0, 1, 10, 100) for shift in (0, MIB)]
"""Where a disk of 101 GiB has the labels of an OSD on the disk itself, and of one on LVM."""


def shell(script: str, disk: Path) -> subprocess.CompletedProcess[str]:
    variables = {"PATH": os.environ["PATH"], "DISK": str(disk), "LC_ALL": "C"}
    return subprocess.run(["bash", "-c", script], env=variables, capture_output=True, text=True, check=False)


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    """Yield a loop device on a sparse file. It ends with its last user, even if the tests are killed."""
    if not (shutil.which("losetup") and shutil.which("wipefs")):
        pytest.skip("needs losetup and wipefs")
    with (file := tmp_path / "disk").open("wb") as content:
        content.truncate(101 * GIB)
    attached = shell('losetup --find --show "$DISK"', file)
    file.unlink()
    if attached.returncode:
        pytest.skip("needs the permission to create a loop device")
    device = Path(attached.stdout.strip())
    with device.open("rb"):
        shell('losetup --detach "$DISK"', device).check_returncode()
        yield device


def write_labels(disk: Path, offsets: list[int]) -> None:
    with disk.open("r+b") as device:
        for offset in offsets:
            os.pwrite(device.fileno(), LABEL, offset)


def labels(disk: Path) -> list[int]:
    with disk.open("rb") as device:
        return [offset for offset in OFFSETS if os.pread(device.fileno(), len(LABEL), offset) == LABEL]


def test_wipe_removes_every_copy_of_the_label(disk: Path) -> None:
    write_labels(disk, OFFSETS)
    assert labels(disk) == OFFSETS
    assert "ceph_bluestore" in shell('wipefs "$DISK"', disk).stdout
    shell(WIPE, disk)
    assert (labels(disk), shell('wipefs "$DISK"', disk).stdout) == ([], "")


@pytest.mark.parametrize("offsets", [OFFSETS, OFFSETS[1:]], ids=["with a signature", "without"])
def test_wipe_writes_nothing_to_a_disk_that_is_in_use(disk: Path, offsets: list[int]) -> None:
    """A file system and an active logical volume claim their disk as this open does."""
    write_labels(disk, offsets)
    claim = os.open(disk, os.O_RDONLY | os.O_EXCL)
    try:
        assert "busy" in shell(WIPE, disk).stderr
    finally:
        os.close(claim)
    assert labels(disk) == offsets


def test_wipe_of_a_mistyped_disk_creates_no_file(tmp_path: Path) -> None:
    shell(WIPE, tmp_path / "mistyped")
    assert list(tmp_path.iterdir()) == []


def test_osd_on_lvm_is_identified_without_a_label(disk: Path) -> None:
    if not shutil.which("lvm"):
        pytest.skip("needs lvm")
    only = f'devices/filter=["a|^{disk}$|","r|.*|"] devices/use_devicesfile=0'
    config = f"--config '{only} global/activation=0 backup/backup=0 backup/archive=0'"
    volume = f"--activate n --zero n --extents 100%FREE --addtag ceph.osd_fsid={UUID}"
    shell(f'lvm vgcreate {config} ceph-a "$DISK" && lvm lvcreate {config} {volume} ceph-a', disk).check_returncode()
    search = IDENTIFY.splitlines()[-1]
    assert shell(search, disk).stdout == f"ceph.osd_fsid={UUID}\n"
    shell(WIPE, disk)
    assert shell(f'{search}; wipefs "$DISK"', disk).stdout == ""


@pytest.mark.deep
@pytest.mark.parametrize(("settings", "code"), [("{}", 4), (TIMEOUTS, 0)], ids=["default", "documented"])
def test_run_outlasts_a_wipe_of_three_hours_only_with_the_documented_timeouts(
    settings: str, code: int, tmp_path: Path
) -> None:
    pool = {"replicas": 3, "starting": "3h"}
    workers = pool | {"name": "workers", "replicas": 1}
    cluster = {"cluster": "homelab", "controlPlane": {"name": "cp", **pool}, "workers": [workers]}
    (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(cluster | {"enforce": True} | yaml.safe_load(settings)))
    command = [sys.executable, "-m", "workflows", "rehearse", "--snapshot", tmp_path / "cluster.yaml"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stdout + done.stderr
