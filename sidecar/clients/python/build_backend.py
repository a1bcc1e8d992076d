"""Packs gavel.py and gavel_fake.py as typed packages. pip calls this (PEP 517).

With setuptools, pip would need a network to fetch it, and write access to this folder.
"""

from __future__ import annotations

import ast
import base64
import configparser
import hashlib
import io
import tarfile
import zipfile
from pathlib import Path

# Python 3.9 has no TOML parser. A table of plain strings is valid INI, too.
_config = configparser.ConfigParser(interpolation=None)
_config.read("pyproject.toml", encoding="utf-8")
_PROJECT = {key: ast.literal_eval(value) for key, value in _config["project"].items()}
_STEM = f"{_PROJECT['name'].replace('-', '_')}-{_PROJECT['version']}"
_FIELDS = {"name": "Name", "version": "Version", "description": "Summary",
           "requires-python": "Requires-Python", "license": "License"}
_LICENSES = list(Path().glob("LICENSE"))  # added by package.sh


def _metadata() -> bytes:
    fields = "".join(f"{_FIELDS[key]}: {value}\n" for key, value in _PROJECT.items())
    description = ast.get_docstring(ast.parse(Path("gavel.py").read_bytes()))
    return f"Metadata-Version: 2.2\n{fields}Description-Content-Type: text/plain\n\n{description}\n".encode()


def _record(name: str, data: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")
    return f"{name},sha256={digest},{len(data)}\n"


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: str | None = None) -> str:
    info = f"{_STEM}.dist-info"
    files = {
        "gavel/__init__.py": Path("gavel.py").read_bytes(),
        "gavel/py.typed": b"",
        "gavel_fake/__init__.py": Path("gavel_fake.py").read_bytes(),
        "gavel_fake/py.typed": b"",
        f"{info}/METADATA": _metadata(),
        f"{info}/WHEEL": b"Wheel-Version: 1.0\nGenerator: gavel\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        **{f"{info}/{path}": path.read_bytes() for path in _LICENSES},
    }
    records = "".join(_record(name, data) for name, data in files.items())
    files[f"{info}/RECORD"] = f"{records}{info}/RECORD,,\n".encode()
    target = Path(wheel_directory, f"{_STEM}-py3-none-any.whl")
    with zipfile.ZipFile(target, "w") as wheel:
        for name, data in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = 0o100644 << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return target.name


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    sources = [Path("gavel.py"), Path("gavel_fake.py"), Path("pyproject.toml"), Path("build_backend.py"), *_LICENSES]
    files = {"PKG-INFO": _metadata(), **{path.name: path.read_bytes() for path in sources}}
    target = Path(sdist_directory, f"{_STEM}.tar.gz")
    with tarfile.open(target, "w:gz") as sdist:
        for name, data in files.items():
            entry = tarfile.TarInfo(f"{_STEM}/{name}")
            entry.size, entry.mtime = len(data), int(sources[0].stat().st_mtime)
            sdist.addfile(entry, io.BytesIO(data))
    return target.name
