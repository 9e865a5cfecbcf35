"""The facts registry of the API crate: resources, and the types of their fields."""
import gzip
import json
import pathlib
from typing import Any

# A JSON object.
Object = dict[str, Any]

PATH = pathlib.Path(__file__).resolve().parents[2] / 'apiserver/api/src/facts/facts.json.gz'


class Facts:
    """Types are the raw entries of the registry; `apiserver/api/src/facts/raw.rs` describes their keys."""

    def __init__(self, path: pathlib.Path = PATH) -> None:
        with gzip.open(path) as file:
            raw = json.load(file)
        self.types = raw['types']
        self.resources = {path_of(r['gvk']) + '/' + r['names'][0]: r for r in raw['resources']}
        self.kinds = {(group, version, kind): ty for group, version, kind, ty in raw['kinds']}

    def type(self, index: int) -> Object:
        return self.types[index]

    def fields(self, ty: Object) -> dict[str, Object]:
        """Fields of a struct by JSON name."""
        return {field['j']: field for field in ty.get('f', [])}


def path_of(gvk: list[str]) -> str:
    """Path of an API group and version: /api/v1, /apis/apps/v1."""
    group, version, _ = gvk
    return f'/apis/{group}/{version}' if group else f'/api/{version}'
