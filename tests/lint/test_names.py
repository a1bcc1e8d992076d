"""Which names must stay in the manual, and where they may move."""

import pytest

from lint.names import ANNOTATIONS, VALUES, missing

PAGE = "README.md"
PRODUCT = {
    "sidecar/config/options.c": '{.name = "ask-timeout"}',
    "sidecar/cli/cli.c": '{"resign", resign}, {"time", 0}',
    "sidecar/publish/socket.c": r'reply("revoke %d\n"); json_pack("{s:i}", "valid_for_ms", 1);',
    "sidecar/store/redis/redis.c": 'warn("store-limited"); get("run_id");',
    "sidecar/openapi.yaml": "paths:\n  /v1/jobs/{name}:\n    parameters: [{name: once_per}]\n",
    "sidecar/clients/python/gavel.py": "def is_leader(self):",
    "health/metrics.c": '"gavel_leader"',
    "deploy/monitoring/alerts.yaml": "- alert: GavelNoLeader",
    VALUES[0]: "gavel:\n  askTimeout: 10s\n",
    ANNOTATIONS: "annotations['gavel/election']",
}


@pytest.mark.parametrize("old, new, gone", [
    ("`--ask-timeout 10s` or `GAVEL_ASK_TIMEOUT`", "", ["--ask-timeout", "GAVEL_ASK_TIMEOUT"]),
    ("    gavelctl resign", "The leader can resign.", ["resign"]),
    ("    gavelctl resign", "`resign`", []),
    ("    <- revoke TOKEN MS", "", ["revoke"]),
    ("    POST /v1/jobs/import?once_per=5m", "`/v1/jobs/NAME`", ["once_per"]),
    ("`localhost:4040/v1/jobs/import`", "`/v1/jobs`", ["/v1/jobs/NAME"]),
    ("`valid_for_ms`, `is_leader()`, `store-limited`", "`store-limited-2`",
     ["is_leader", "store-limited", "valid_for_ms"]),
    ("GavelNoLeader reads `gavel_leader`", "[It](#gavelnoleader) reads `gavel_leaders`",
     ["GavelNoLeader", "gavel_leader"]),
    ("`run_id`, `--preload`\n```python\nimport time\n```", "", []),
    ("`askTimeout`, `gavel/election`", "", ["askTimeout", "gavel/election"]),
    ("`askTimeout`, `gavel/election`", "See `values.yaml` and `inject.yaml`.", []),
    ("`once_per`", "See `openapi.yaml`.", ["once_per"]),
])
def test_pages(old: str, new: str, gone: list[str]) -> None:
    found = missing({**PRODUCT, PAGE: old}, {**PRODUCT, "sidecar/clients/README.md": new})
    assert found == {name: [PAGE] for name in gone}
