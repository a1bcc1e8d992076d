"""A mistake in the values of a statement fails the build. See sidecar/store/postgres/statements/README.md."""

import pathlib
import subprocess

import pytest

SIDECAR = pathlib.Path(__file__).resolve().parents[3] / "sidecar"
SQL = """
-- values: pet
--   name  text
--   age   int

-- statement: find(pet)
SELECT :columns FROM pets WHERE name = :'name' AND age = :age AND token < :TOKEN_MAX

-- part: columns
name, age
"""
CALLER = """
#include "pets.c"
void call(struct pg_sql *sql, const char *name) { sql_find(sql, &SQL_PET(.name = name, .age = 3)); }
"""


def build_errors(folder: pathlib.Path, sql: str, caller: str) -> str:
    """Empty if the build succeeds. A mere warning lets it succeed."""
    (folder / "pets.sql").write_text(sql)
    (folder / "caller.c").write_text(caller)
    script = SIDECAR / "store/postgres/statements/compile.cmake"
    for command in (["cmake", f"-DSOURCE={folder}", f"-DOUTPUT={folder}/pets", "-P", str(script)],
                    ["cc", "-fsyntax-only", "-D_GNU_SOURCE", f"-I{SIDECAR}", f"{folder}/caller.c"]):
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            return " ".join(done.stderr.split())
    return ""


def test_correct_statement_builds(tmp_path: pathlib.Path) -> None:
    assert build_errors(tmp_path, SQL, CALLER) == ""


@pytest.mark.parametrize("right, wrong, error", [
    (":'name'", ":'nmae'", ":'nmae' must name"),
    (":columns", ":colums", ":colums must name"),
    (":TOKEN_MAX", ":TOKEN_MOST", "TOKEN_MOST"),
    (":'name'", ":name", "type text can't be written as :name"),
    (":'name'", "':name'", "inside the literal"),
    (":'name'", "/* :'name' */", "not safe after /*"),
    (":'name'", "$x$ :'name' $x$", "not safe after $"),
    (":'name'", "\"a :'name'\"", 'not safe after "'),
    ("= :age", "= 5-:age", "not safe after -"),
    (" AND age = :age", "", "No statement uses these values: pet.age"),
    ("name, age", "name, :columns", "contains itself"),
    (".age = 3", ".aeg = 3", "aeg"),
    (", .age = 3", "", "SQL_PET"),
    (".age = 3", ".name = name", "overrid"),
    (".age = 3", ".age = name", "int-conversion"),
])
def test_mistake_fails_the_build(tmp_path: pathlib.Path, right: str, wrong: str, error: str) -> None:
    assert error in build_errors(tmp_path, SQL.replace(right, wrong), CALLER.replace(right, wrong))
