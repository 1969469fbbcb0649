"""The present chart takes the released values, and can replace the released chart in an installation."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from schemas import differences
from support import PRESENT, RELEASED, run

RELEASED_CHART, PRESENT_CHART = RELEASED / "charts/coterie", PRESENT / "charts/coterie"

SETTINGS = [
    "image.repository=registry.example/coterie",
    r"watchNamespace=shop,log=info\,kube_runtime",
    "injection.enabled=false,crds.install=false,rbac.aggregate=false",
    "serviceAccount.name=operator,sidecar.image.repository=registry.example/sidecar,sidecar.image.tag=v1",
]
"""Together they take both branches of the released templates' main conditions."""


def test_no_value_is_gone_or_narrowed() -> None:
    released, present = (json.loads((c / "values.schema.json").read_text()) for c in (RELEASED_CHART, PRESENT_CHART))
    assert list(differences(released, present, "values", "input")) == []


def render(chart: Path, settings: str) -> dict[str, Any]:
    """Returns the objects of a chart by kind and name. Helm checks the values against the chart's schema."""
    output = run("helm", "template", "coterie", chart, "--kube-version=1.33.0", f"--set={settings}")
    objects = filter(None, yaml.load_all(output, yaml.CSafeLoader))
    return {f"{item['kind']} {item['metadata']['name']}": item for item in objects}


@pytest.mark.parametrize("settings", SETTINGS)
def test_the_released_values_give_the_released_objects(settings: str, tmp_path: Path) -> None:
    # `helm upgrade --reuse-values` replaces the new chart's defaults with those of the installed one.
    chart = shutil.copytree(PRESENT_CHART, tmp_path / "coterie")
    shutil.copy(RELEASED_CHART / "values.yaml", chart)
    present = render(chart, settings)
    for name, released in render(RELEASED_CHART, settings).items():
        assert name in present, f"{name} is gone"
        # Kubernetes refuses to change these fields.
        assert present[name].get("roleRef") == released.get("roleRef"), name
        if released["kind"] == "Deployment":
            assert present[name]["spec"]["selector"] == released["spec"]["selector"], name
