"""The present CRDs have every released field, and they and the operator accept the released manifests."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import jsonschema
import pytest
import yaml

import exclusions
from schemas import Schema, differences
from support import CARGO, PRESENT, RELEASED, run


def definitions(tree: Path) -> dict[str, Schema]:
    """Returns the served versions of the CRDs by API version and kind, each with its CRD's names and scope."""
    found = {}
    for file in tree.glob("crds/*.yaml"):
        spec = yaml.safe_load(file.read_text())["spec"]
        for version in filter(lambda version: version["served"], spec["versions"]):
            found[f"{spec['group']}/{version['name']} {spec['names']['kind']}"] = {**spec, **version}
    return found


def manifests() -> Iterator[Any]:
    """Yields Coterie's resources in the released examples and manual. A bare `spec` in the manual is a Cluster's."""
    texts = [file.read_text() for file in sorted(RELEASED.glob("examples/manifests/*.yaml"))]
    for text in texts:
        for document in yaml.safe_load_all(text):
            resource = {"apiVersion": "coterie.dev/v1alpha1", "kind": "Cluster", "metadata": {"name": "a"}, **document}
            if resource["apiVersion"].startswith("coterie.dev/"):
                yield resource


DEFINITIONS = definitions(PRESENT)


def test_no_field_is_gone_or_narrowed() -> None:
    found: list[str] = []
    for name, released in definitions(RELEASED).items():
        present = DEFINITIONS[name]
        assert (present["scope"], present["names"]["plural"]) == (released["scope"], released["names"]["plural"])
        assert set(released["names"].get("shortNames", [])) <= set(present["names"].get("shortNames", []))
        assert released["subresources"].items() <= present["subresources"].items()
        schemas = (version["schema"]["openAPIV3Schema"] for version in (released, present))
        found += differences(next(schemas), next(schemas), released["names"]["kind"], "input")
    found = [each for each in found if not each.startswith(exclusions.NEW_RULES)]
    found = [each for each in found if exclusions.UNKNOWN_FIELDS_RULE not in each]
    exclusions.assert_only_excluded(found, exclusions.CRDS)


@pytest.fixture(scope="module")
def admit() -> Path:
    # Without `--workspace`, the dependencies would have other features and be compiled again.
    run(CARGO, "build", "--workspace", "--features=coterie-released/examples", "--example=admit")
    return PRESENT / "target/debug/examples/admit"


@pytest.mark.parametrize("resource", list(manifests()), ids=lambda r: f"{r['kind']} {r['metadata']['name']}")
def test_a_manifest_is_accepted(resource: dict[str, Any], admit: Path) -> None:
    schema = DEFINITIONS[f"{resource['apiVersion']} {resource['kind']}"]["schema"]["openAPIV3Schema"]
    jsonschema.Draft4Validator(schema).validate(resource)
    # The API server shows `metadata.name` to root rules without it being in the schema.
    metadata = {"type": "object", "properties": {"name": {"type": "string"}}}
    pair = json.dumps([{**schema, "properties": {**schema["properties"], "metadata": metadata}}, resource])
    # This evaluator checks no types, and so lacks `dyn`, which only turns that check off.
    run(admit, stdin=pair.replace("dyn(self)", "self"))
