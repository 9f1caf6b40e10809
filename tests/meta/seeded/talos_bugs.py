"""Seeded bugs in the Talos client: machine identity, detection of open and unreachable endpoints, and timeouts."""

from tests.meta.seeded.bug import Bug

AUTHORITY, CONNECTION, SILENCE = "guards/talos/no_answer.py", "guards/talos/connection.py", "guards/talos/no_answer.py"
BACKSTOP_KNOBS, CLIENT = "guards/talos/rounds.py", "guards/talos/client.py"
STRANGERS = "tests/guards/talos/test_foreign_servers.py::test_"
REBOOT = "tests/guards/talos/test_reboot.py::test_"

BUGS = (
    Bug(
        "t-open-without-greeting",
        CONNECTION,
        "            self.greeted.set_result(None)\n",
        "        if not self.greeted.done():\n            self.greeted.set_result(None)\n",
        STRANGERS + "machine_that_never_completes_http2_greeting_is_unreachable",
    ),
    Bug(
        "t-speaks-first",
        CONNECTION,
        "        self.greeted = asyncio.get_running_loop().create_future()\n",
        "        self.greeted = asyncio.get_running_loop().create_future()\n        super().connection_made(transport)\n",
        STRANGERS + "client_sends_nothing_before_the_servers_http2_greeting",
    ),
    Bug(
        "t-any-frame-greets",
        CONNECTION,
        "kind == _SETTINGS_FRAME_TYPE",
        "True",
        "tests/guards/talos/test_foreign_servers.py::test_http2_protocol_violation_is_classified_as_a_broken_response[goaway]",
    ),
    Bug(
        "t-an-acknowledgement-greets",
        CONNECTION,
        "flags & _ACK_FLAG",
        "False",
        "tests/guards/talos/test_foreign_servers.py::test_http2_protocol_violation_is_classified_as_a_broken_response[acknowledged]",
    ),
    Bug(
        "t-broken-is-gone",
        CONNECTION,
        "            self.lost = error\n",
        "",
        "tests/guards/talos/test_foreign_servers.py::test_http2_protocol_violation_is_classified_as_a_broken_response[wrong-later]",
    ),
    Bug(
        "t-endless-greeting",
        CONNECTION,
        "await with_timeout(self.limits.handshake_seconds, self._handshake(plain))",
        "await self._handshake(plain)",
        STRANGERS + "machine_that_never_completes_http2_greeting_is_unreachable",
    ),
    Bug(
        "t-endless-question",
        "guards/talos/questions.py",
        "await with_timeout(connection.limits.call_seconds, self._answer(connection, request))",
        "await self._answer(connection, request)",
        "tests/guards/talos/test_no_answer.py::test_machine_is_reported_as_unreachable_if_even_one_of_its_talos_api_calls_hangs",
    ),
    Bug(
        "t-stranger-hides-a-silence",
        BACKSTOP_KNOBS,
        "    NoAnswerReason.UNREACHABLE,\n    NoAnswerReason.NOT_ASKED,\n    NoAnswerReason.FOREIGN,\n",
        "    NoAnswerReason.FOREIGN,\n    NoAnswerReason.UNREACHABLE,\n    NoAnswerReason.NOT_ASKED,\n",
        STRANGERS + "response_from_an_unrelated_server_does_not_make_an_unreachable_machine_count_as_reachable[plain]",
    ),
    Bug(
        "t-stranger-takes-the-time",
        BACKSTOP_KNOBS,
        "        tasks = [asyncio.create_task(self._query_address(address, deadline)) for address in addresses]\n",
        "        tasks = []\n        for address in addresses:\n            tasks.append(asyncio.create_task(self._query_address(address, deadline)))\n            await asyncio.wait(tasks)\n",
        STRANGERS + "machine_is_reached_at_its_second_address_if_a_server_at_the_first_address_hangs",
    ),
    Bug(
        "t-stranger-is-a-silence",
        SILENCE,
        'return NoAnswerReason.FOREIGN, f"a server that does not speak TLS',
        'return NoAnswerReason.UNREACHABLE, f"a server that does not speak TLS',
        STRANGERS + "server_other_than_a_talos_machine_of_this_cluster_is_reported_as_foreign_with_details[plain]",
    ),
    Bug(
        "t-anybody-may-refuse-us",
        SILENCE,
        "if operation == HANDSHAKE:",
        "if False:",
        STRANGERS + "tls_alert_from_an_unverified_server_counts_as_an_invalid_response_not_as_access_denied",
    ),
    Bug(
        "t-expired-untold",
        SILENCE,
        '    "CERTIFICATE_EXPIRED": "by the machine\'s clock it is not valid now",\n',
        "",
        STRANGERS + "machine_denies_a_client_certificate_that_has_expired_by_the_machines_clock",
    ),
    Bug(
        "t-all-of-talos-is-maintenance",
        AUTHORITY,
        "issued_by_talos and wants_client_cert is False",
        "issued_by_talos",
        STRANGERS + "server_other_than_a_talos_machine_of_this_cluster_is_reported_as_foreign_with_details[cluster]",
    ),
    Bug(
        "t-all-that-asks-for-nothing-is-maintenance",
        AUTHORITY,
        "issued_by_talos and wants_client_cert is False",
        "wants_client_cert is False",
        STRANGERS + "server_other_than_a_talos_machine_of_this_cluster_is_reported_as_foreign_with_details[web-2]",
    ),
    Bug(
        "t-unseen-is-no",
        AUTHORITY,
        "return True\n        return None",
        "return True\n        return False",
        STRANGERS + "error_for_an_unknown_ca_names_maintenance_mode_as_a_possible_cause_if_the_server_hangs",
    ),
    Bug(
        "t-any-authority",
        "guards/talos/talosconfig.py",
        "    if not _load_authority(context, ca):\n",
        "    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE\n    if not _load_authority(context, ca):\n",
        STRANGERS + "no_request_is_sent_to_a_server_of_an_unknown_authority[False]",
    ),
    Bug(
        "t-reboots-whoever-is-there",
        CLIENT,
        "if hostname != machine.hostname or boot_time != machine.boot_time:",
        "if False:",
        REBOOT + "reboot_is_not_sent_if_hostname_or_boot_time_changed[cp-2]",
    ),
    Bug(
        "t-reboots-any-boot",
        CLIENT,
        "if hostname != machine.hostname or boot_time != machine.boot_time:",
        "if hostname != machine.hostname:",
        REBOOT + "reboot_is_not_sent_if_hostname_or_boot_time_changed[rebooted]",
    ),
)
