"""The keys `volumes` and `preconditions.allVolumes`."""

import pytest
import yaml

from guards.shared.site_values import read_site_values
from guards.shared.storage import Data, VolumeDeclaration, parse_volumes
from tests.support.connect.sites import cluster, config
from workflows.exporter.setting_notes import external_volume_warnings
from workflows.manifests.settings_text import format_settings
from workflows.site import SiteError, load

NFS = {"driver": "nfs", "data": "external"}
GUARDED = {"driver": "nfs", "check": "copies"}
CHECKS = [{"name": "copies", "prometheus": {"url": "https://prometheus.test", "query": "up == bool 1"}}]


def loaded(folder, **keys):
    (folder / "rollout.yaml").write_text(yaml.safe_dump(config(**{"preconditions": {"allVolumes": True}} | keys)))
    return load(folder / "rollout.yaml")


@pytest.mark.parametrize(
    ("keys", "reads_volumes", "accounts_for_all"),
    [({}, True, True), ({"allVolumes": False}, True, False), ({"localVolumes": False}, False, False)],
)
def test_volumes_are_guarded_unless_the_file_says_false(tmp_path, keys, reads_volumes, accounts_for_all):
    values = loaded(tmp_path, preconditions=keys).parameters_of("default", "homelab")
    assert ("localVolumes" in values["preconditions"].split(",")) == reads_volumes
    assert (values.get("allVolumes") == "true") == accounts_for_all


def test_a_clusters_lines_reach_only_its_own_runs_and_replace_the_top_level_ones(tmp_path):
    lines = [NFS | {"data": "disposable"}, {"storageClass": "", "data": "external"}]
    site = loaded(tmp_path, volumes=[NFS], clusters=[cluster(volumes=lines), cluster() | {"name": "lab"}])
    exported = read_site_values(format_settings({listed.name: site.own_parameters(listed) for listed in site.clusters}))
    assert parse_volumes(exported["lab"]["volumes"]) == (VolumeDeclaration("nfs", None, Data.EXTERNAL),)
    expected = VolumeDeclaration("nfs", None, Data.DISPOSABLE), VolumeDeclaration(None, "", Data.EXTERNAL)
    assert parse_volumes(exported["homelab"]["volumes"]) == expected


@pytest.mark.parametrize(
    ("keys", "named"),
    [
        ({"volumes": [{"data": "external"}]}, "driver, storageClass or both"),
        ({"volumes": [{"driver": "nfs"}]}, "exactly one"),
        ({"volumes": [NFS | GUARDED], "checks": CHECKS}, "exactly one"),
        ({"volumes": [NFS | {"data": "safe"}]}, "disposable"),
        ({"volumes": [NFS | {"driver": "*"}]}, "whole name"),
        ({"storage": [NFS]}, "belongs under volumes"),
        ({"volumes": [{"kind": "rook", "disks": "wiped"}]}, "belongs under storage"),
        ({"volumes": [NFS, NFS]}, "more than once"),
        ({"volumes": [GUARDED]}, "check copies"),
        ({"volumes": [GUARDED], "clusters": [cluster(checks=CHECKS), cluster() | {"name": "lab"}]}, "cluster lab"),
        ({"volumes": [GUARDED], "clusters": [cluster(workers=[{"name": "w", "checks": CHECKS}])]}, "from its pool"),
        ({"volumes": [NFS], "preconditions": {"localVolumes": False}}, "localVolumes: false"),
        ({"clusters": [cluster(enforce=False, volumes=[NFS])]}, "enforce: false"),
        ({"preconditions": {"allVolumes": True, "localVolumes": False}}, "contradicts"),
    ],
)
def test_a_line_that_would_protect_nothing_is_an_error(tmp_path, keys, named):
    with pytest.raises(SiteError, match=named):
        loaded(tmp_path, **keys)


def test_an_external_ceph_behind_rook_gets_no_warning(tmp_path):
    site = loaded(tmp_path, volumes=[NFS | {"driver": "rook-ceph.rbd.csi.ceph.com"}])
    assert list(external_volume_warnings(site)) == []
