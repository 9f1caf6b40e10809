"""How messages name a freed host, so that an operator resets the right one."""

from tests.support.hosts.polls import host


def test_host_is_named_by_its_server_node_and_first_addresses() -> None:
    assert str(host(addresses=tuple("abcd"))) == "Server s-0 (node-w-0, a, b, c)"


def test_unknown_node_and_addresses_are_left_out() -> None:
    assert str(host(node_name="", addresses=())) == "Server s-0"
