"""The documented Argo CD objects match the CRDs of the Argo CD that is built here."""

from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from ci.cluster.gitops import MODULE
from ci.cluster.settings import pins
from tests.support.export.examples import EXAMPLES
from tests.support.export.schemas import problems, versions

pytestmark = pytest.mark.gitops


@pytest.mark.parametrize("kind", ["Application", "ApplicationSet", "AppProject"])
def test_documented_argo_cd_objects_have_no_unknown_keys(kind: str, go_module: Callable[[str], Path]) -> None:
    crd = go_module(f"{MODULE}@{pins()['GITOPS_ARGO_CD_VERSION']}") / f"manifests/crds/{kind.lower()}-crd.yaml"
    schemas = dict(versions(yaml.load(crd.read_text(), yaml.CSafeLoader)))
    documents = [each for each in yaml.safe_load_all(EXAMPLES["Argo CD"]) if each["kind"] == kind]
    assert documents
    for document in documents:
        assert problems(document, schemas[document["apiVersion"]]) == []
        assert problems(document | {"spce": {}}, schemas[document["apiVersion"]]) != []
