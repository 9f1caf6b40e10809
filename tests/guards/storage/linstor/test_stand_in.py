"""The stand-in against `python-linstor`, the client of LINSTOR's makers.

The client chooses the paths and the field names, so a mistake that the stand-in shares with the product fails here.
"""

import linstor as official
import pytest
from linstor import sharedconsts

from tests.support.storage.linstor import ERROR, GIB, LONG_AGO, SECRET, WARNING, Replica, diskless

pytestmark = pytest.mark.thorough


@pytest.fixture
def controller(api):
    with official.Linstor(api.url) as connected:
        yield connected


def test_nodes(linstor, controller):
    linstor.evacuate("a")
    linstor.fail("b")
    a, b, *_ = controller.node_list_raise().nodes
    assert (a.name, a.connection_status, a.flags) == (
        "a",
        sharedconsts.ConnectionStatus.ONLINE.name,
        [sharedconsts.FLAG_EVACUATE],
    )
    assert b.connection_status == sharedconsts.ConnectionStatus.OFFLINE.name
    assert a.props["NodeUname"] == "a"


def test_pools_and_their_reports(linstor, controller):
    linstor.nodes["a"].pools["data"].reports = [ERROR, WARNING]
    without_disks, pool, *_ = controller.storage_pool_list_raise().storage_pools
    assert without_disks.is_diskless()
    assert (pool.name, pool.node_name, pool.provider_kind) == ("data", "a", official.StoragePoolDriver.LVM)
    assert (pool.free_space.free_capacity, pool.free_space.total_capacity) == (50 * GIB, 100 * GIB)
    assert [report.is_error() for report in pool.reports] == [True, False]
    assert pool.reports[1].is_warning()


def test_groups_definitions_and_properties(linstor, controller):
    db, key = linstor.volumes["db"], sharedconsts.KEY_BALANCE_RESOURCES_ENABLED
    linstor.props[key], db.group_props[key], db.props[key] = "true", "true", "false"
    (group,) = controller.resource_group_list_raise().resource_groups
    (definition,) = controller.resource_dfn_list_raise(query_volume_definitions=False).resource_definitions
    assert (group.select_filter.place_count, group.select_filter.storage_pool_list) == (2, ["data"])
    assert (definition.name, definition.resource_group_name) == ("pvc-db", group.name)
    assert definition.drbd_data.secret == SECRET
    levels = (controller.controller_props()[0], group, definition)
    assert [level.properties[key] for level in levels] == ["true", "true", "false"]
    linstor.leave("a")
    linstor.balance()
    assert list(db.replicas) == ["b"]  # the stand-in heeds the client's name of the property


def test_replicas_with_their_states_and_connections(linstor, controller):
    db = linstor.volumes["db"]
    db.replicas["b"] = Replica(["Inconsistent"], connections={"c": "Connecting"})
    db.replicas["c"] = diskless("TIE_BREAKER")
    _, b, c = controller.volume_list_raise().resources
    (volume,) = b.volumes
    assert (b.name, b.node_name, b.create_datetime.timestamp()) == ("pvc-db", "b", LONG_AGO)
    assert (volume.number, volume.storage_pool_name, volume.allocated_size) == (0, "data", GIB)
    assert volume.state.disk_state == "Inconsistent"
    assert b.layer_data.type == sharedconsts.DeviceLayerKind.DRBD.value
    connections = b.layer_data.drbd_resource.connections
    assert {peer: connection.connected for peer, connection in connections.items()} == {"a": True, "c": False}
    assert c.flags == [sharedconsts.FLAG_DISKLESS, sharedconsts.FLAG_DRBD_DISKLESS, sharedconsts.FLAG_TIE_BREAKER]


def test_snapshots(linstor, controller):
    linstor.volumes["db"].snapshots["monday"] = ["a", "b"]
    (snapshot,) = controller.snapshot_dfn_list_raise().snapshots
    assert (snapshot.name, snapshot.resource_name, snapshot.nodes) == ("monday", "pvc-db", ["a", "b"])
