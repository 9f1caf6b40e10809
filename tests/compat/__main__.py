"""Record the interface, the config files and the stored state of a release: python -m tests.compat NAME [CHECKOUT]."""

import json
import sys
import tempfile
from pathlib import Path

from tests.compat.interface import cluster_api_objects, describe, documented_names, with_options

HERE = Path(__file__).parent


def record(name: str, folder: str = ".") -> None:
    checkout = Path(folder).resolve()
    sys.path.insert(0, str(checkout))
    files = checkout / "rollout.yaml", checkout / "tests/compat/enforced.yaml"
    configs = {file.name: file.read_text(encoding="utf-8") for file in files}
    with tempfile.TemporaryDirectory() as scratch:
        interface = describe(checkout, configs, documented_names(checkout), Path(scratch))
        example, enforced = configs.values()
        texts = {"example": example, "options": with_options(example), "enforced": enforced}
        exports = {
            key: {"config": text, "objects": cluster_api_objects(text, Path(scratch, f"{key}-objects"))}
            for key, text in texts.items()
        }
    (HERE / "configs" / f"{name}.json").write_text(json.dumps(exports, indent=1) + "\n")
    rows = [f"{json.dumps(key)}: {json.dumps(value)}" for key, value in (configs | interface).items()]
    (HERE / "releases" / f"{name}.json").write_text("{\n" + ",\n".join(rows) + "\n}\n")
    from tests.compat import states  # imports `guards`, which must be the checkout's

    states.record(checkout / "tests/compat/enforced.yaml", HERE / "stored" / name)


if __name__ == "__main__":
    record(*sys.argv[1:]) if len(sys.argv) in (2, 3) else sys.exit(__doc__)
