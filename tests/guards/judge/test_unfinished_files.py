"""A file is not refused for a value that something fills in later, or for a document that is newer than talosctl."""

from typing import Any

import pytest

from guards.judge.rules import judge
from guards.judge.successor import Capabilities
from guards.talos.talosctl import PatchRejection
from tests.guards.judge.pools import levels, successor, talos
from tests.support.talos.samples import document, file, strategic


class Rejecting:
    """A talosctl that knows no kind."""

    version = "v1.12.6"

    def find_rejection(self, *_: Any) -> PatchRejection:
        return PatchRejection(0, "not registered")

    def knows_all_keys(self, _document: str) -> bool:
        return True


def errors(config: Any, means: Capabilities) -> list[str]:
    return [rule.name for rule, found in judge(successor(config=config, capabilities=means)) if found.level == "error"]


@pytest.mark.parametrize("image", ["ENC[AES256_GCM,data:a]", "{{ .a }}", "$(A)", "${A}", "<path:a#b>", "INSTALLER"])
def test_an_image_that_is_filled_in_later_is_refused_only_once_it_is_applied(image: str) -> None:
    config = talos({"machine": {"install": {"image": image}}})
    assert errors(config, Capabilities(may_have_placeholders=True)) == []
    assert errors(config, Capabilities(has_live_objects=True)) == ["installer_image"]


def test_a_file_whose_folder_is_filled_in_later_may_be_under_var() -> None:
    assert errors(strategic(file("create", "'/${FOLDER}/a'")), Capabilities(may_have_placeholders=True)) == []


@pytest.mark.parametrize(("kind", "level"), [("TCPProbeConfig", "unknown"), ("TCPProbConfig", "error")])
def test_an_older_talosctl_has_no_verdict_on_a_kind_of_a_newer_talos(kind: str, level: str) -> None:
    talosctl: Any = Rejecting
    machine = successor(
        config=strategic(document(kind, "name: a"), talos="v1.10"), capabilities=Capabilities(get_talosctl=talosctl)
    )
    assert levels(machine, "rejected_by_talosctl") == level
