"""Seeded bugs in the Kubernetes API client, and in the handling of writes whose response is lost."""

from tests.meta.seeded.bug import Bug

CALLS, LISTS, POOLS = "guards/kube/api/calls.py", "guards/kube/api/reader.py", "guards/kube/api/sockets.py"
VERSIONS = "guards/kube/api/resource_versions.py"
ACCOUNT, KUBECONFIG = "guards/kube/api/connect.py", "guards/kube/api/kubeconfig.py"
TRANSPORT, CLIENT, ANSWERS = "guards/kube/api/transport.py", "guards/kube/api/client.py", "guards/kube/api/answers.py"
MAIN = "guards/__main__.py"
EDGE = "tests/guards/kube/api/test_"
CERTIFICATE = EDGE + "tls.py::test_no_read_request_is_sent_to_a_server_with_an_invalid_certificate"
ROTATED = EDGE + "client.py::test_a_rotated_token_is_sent_after_a_minute_and_at_once_after_a_401"
VERIFY = "ssl.CERT_REQUIRED if endpoint.verify_tls else ssl.CERT_NONE"

BUGS = (
    Bug("e-any-authority", POOLS, VERIFY, "ssl.CERT_NONE", CERTIFICATE),
    Bug("e-any-address", POOLS, VERIFY, VERIFY + ', "assert_hostname": False', CERTIFICATE),
    Bug("e-certificate-unexplained", TRANSPORT, "if isinstance(error, ssl.SSLCertVerificationError):", "if False:",
        CERTIFICATE),
    Bug("e-repeats-below", TRANSPORT, '"retries": False', '"retries": 3',
        EDGE + "writes.py::test_a_write_with_unknown_outcome_is_sent_once"),
    Bug("e-proxy", POOLS, "manager = PoolManager(", 'manager = ProxyManager(__import__("os").environ["HTTP_PROXY"], ',
        EDGE + "client.py::test_client_ignores_proxy_environment_variables_if_its_endpoint_has_no_proxy"),
    Bug("e-proxy-beside-a-kubeconfig", "guards/kube/api/official_client.py", "    fresh.proxy = None", "    pass",
        "tests/guards/kube/api/credentials/test_connect.py::test_proxy_comes_from_proxy_url_and_not_from_official_client_defaults[None]"),
    Bug("e-authority-for-ever", POOLS, "self.ssl_context = tls_context(endpoint, self.cert_reqs)",
        "self.ssl_context = EndpointConnection.kept = getattr(self, 'kept', None) or tls_context(endpoint, self.cert_reqs)",
        EDGE + "tls.py::test_replaced_ca_file_is_used_by_next_connection"),
    Bug("e-real-user", KUBECONFIG, ", headers=headers)", ")",
        "tests/guards/kube/api/credentials/test_impersonation.py::test_each_impersonation_value_is_sent_as_separate_header"),
    Bug("e-stale-token", ACCOUNT, "self._monotonic() - self._read_at >= _MAX_TOKEN_AGE_SECONDS", "not self._header", ROTATED),
    Bug("e-401-is-final", CALLS, "if response.status == 401 and not has_reloaded_credentials:", "if False:", ROTATED),
    Bug("e-401-for-ever", CALLS, "                has_reloaded_credentials = True\n", "",
        EDGE + "answers.py::test_client_retries_once_with_fresh_credentials_after_http_401"),
    Bug("e-token-quoted", CALLS, "if len(secret) < _MIN_SECRET_BYTES:", "if True:",
        EDGE + "client.py::test_token_echoed_in_error_page_is_redacted"),
    Bug("e-write-after-429", ANSWERS, "if response.status == 429:", "if False:",
        EDGE + "writes.py::test_429_on_write_is_reported_as_not_applied_and_not_retried"),
    Bug("e-any-2xx", ANSWERS, 'if (body.get("apiVersion"), body.get("kind")) != (api_version, kind):', "if False:",
        EDGE + "lists.py::test_malformed_list_response_raises_unreachable_without_retry"),
    Bug("e-older-state", VERSIONS, "if version >= newest:", "if True:", EDGE + "lists.py::test_client_raises_if_a_list_response_has_an_older_resource_version_than_the_previous_one"),
    Bug("e-stale-for-ever", VERSIONS, "if lag >= MAX_LAG_SECONDS:", "if False:",
        EDGE + "lists.py::test_etcd_restore_is_suspected_if_lists_return_an_older_resource_version_for_five_minutes"),
    Bug("e-lag-adds-up", VERSIONS, "                self._behind_since.pop(collection, None)\n", "",
        EDGE + "lists.py::test_api_server_that_lags_repeatedly_but_briefly_is_not_mistaken_for_an_etcd_restore"),
    Bug("e-one-version-for-all", "guards/kube/api/reader.py", 'self._versions.expect_list(collection_key(kind, namespace),',
        'self._versions.expect_list("",', EDGE + "lists.py::test_lower_resource_version_in_a_list_of_another_kind_is_not_mistaken_for_a_stale_list"),
    Bug("e-pages-without-end", LISTS, "for _ in range(MAX_PAGES):", "while True:",
        EDGE + "lists.py::test_endless_pagination_fails_at_page_limit"),
    Bug("e-half-a-list", LISTS, "    if self._version is not None and self._version != int(version):", "    if False:",
        EDGE + "lists.py::test_inconsistent_second_page_fails_whole_list"),
    Bug("e-signal-ignored", MAIN, "        _on_signal(_interrupt)\n", "        _on_signal(_ignore_signal)\n",
        "tests/system/signals/test_signals.py::test_signals_during_remediation_do_not_repeat_the_action"),
    Bug("e-goodbye-without-end", MAIN, "    forced_exit.start()\n", "",
        "tests/guards/test_process.py::test_sigterm_ends_the_process_even_if_logging_is_blocked"),
)  # fmt: skip
