"""Writes two births of pysparkplug that swap their aliases, and data with only aliases, into a folder."""

import sys
from pathlib import Path

import pysparkplug as psp

FOLDER = Path(sys.argv[1])


def metric(name: str | None, alias: int, value: int) -> psp.Metric:
    return psp.Metric(timestamp=1, name=name, alias=alias, datatype=psp.DataType.UINT8, value=value)


for file, flow, level in (("first", 1, 2), ("second", 2, 1)):
    birth = psp.NBirth(timestamp=1, seq=0, metrics=(metric("flow", flow, 0), metric("level", level, 9)))
    (FOLDER / file).write_bytes(birth.encode(include_dtypes=True))
(FOLDER / "values").write_bytes(psp.NData(timestamp=2, seq=1, metrics=(metric(None, 1, 201), metric(None, 2, 202))).encode())
