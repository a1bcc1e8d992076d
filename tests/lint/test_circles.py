"""lint/circles.py finds circles of calls, and reads calls from object files."""

from __future__ import annotations

import pathlib
import subprocess

import pytest

from lint import circles


@pytest.mark.parametrize("graph,expected", [
    ({"a": {"b"}, "b": {"c"}, "c": set()}, []),
    ({"a": {"b"}, "b": {"a"}, "c": {"a"}}, [["a", "b"]]),
    ({"a": {"b"}, "b": {"c"}, "c": {"a", "d"}, "d": {"e"}, "e": {"d"}}, [["d", "e"], ["a", "b", "c"]]),
])
def test_circles(graph: circles.Graph, expected: list[list[str]]) -> None:
    assert circles.circles(graph) == expected


def test_calls_are_read_from_object_files(tmp_path: pathlib.Path) -> None:
    """One circle, through a file that CMake stores under another folder's target. The object file of a
    deleted source doesn't count."""
    sources = {"sidecar/main.c": "void b(void); void a(void) { b(); }",
               "sidecar/cli/run.c": "void a(void); void b(void) { a(); }",
               "sidecar/cli/old.c": "void b(void); void d(void); void c(void) { b(); d(); }",
               "health/health.c": "void c(void); void a(void); void d(void) { a(); c(); }"}
    for name, text in sources.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
        target = name.replace("sidecar/main", "sidecar/cli/../main").replace("health/", "health/CMakeFiles/h.dir/")
        path = tmp_path / "build" / target.replace("cli/", "cli/CMakeFiles/gavel.dir/").replace("..", "__")
        path.parent.mkdir(parents=True, exist_ok=True)
        subprocess.run(["cc", "-c", tmp_path / name, "-o", f"{path}.o"], check=True)
    (tmp_path / "sidecar/cli/old.c").unlink()
    assert circles.circles(circles.calls(tmp_path / "build", tmp_path)) == [["sidecar/cli/run.c", "sidecar/main.c"]]


def test_inline_calls_are_read_from_the_source(tmp_path: pathlib.Path) -> None:
    files = {"a.h": "static inline bool is_up(void) {}", "a.c": "void a(void) { is_up(); }",
             "b.c": "void b(void) { is_up(); }", "c.c": "/* see is_up() */", "d.c": "static bool is_up(void) {}"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    graph = circles.inline_calls(["a.c", "b.c", "c.c", "d.c"], tmp_path)
    assert graph == {"a.c": set(), "b.c": {"a.c"}, "c.c": set(), "d.c": set()}
