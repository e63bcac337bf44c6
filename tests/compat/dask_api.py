"""Prints the public API of peermonlib.dask, one item per line. Stubs replace Dask, so it need not be installed."""

import importlib
import inspect
import sys
from collections.abc import Callable, Iterator
from unittest.mock import MagicMock

DEPENDENCIES = {"dask", "distributed", "cryptography"}


class SpecCluster:
    """Stands in for the base class."""


def import_with_stubs() -> object:
    """Imports the module, adding a stub for each dependency that it asks for."""
    for name in DEPENDENCIES:
        sys.modules[name] = MagicMock(__path__=[], __spec__=None, SpecCluster=SpecCluster)
    while True:
        try:
            return importlib.import_module("peermonlib.dask")
        except ModuleNotFoundError as error:
            if not error.name or error.name in sys.modules or error.name.split(".")[0] not in DEPENDENCIES:
                raise
            sys.modules[error.name] = MagicMock(__path__=[], __spec__=None)


def parameters(name: str, function: Callable[..., object]) -> Iterator[str]:
    for position, parameter in enumerate(inspect.signature(function).parameters.values()):
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            yield f"{name} {parameter.kind.description}"
            continue
        if parameter.kind != parameter.KEYWORD_ONLY:
            yield f"{name} position {position} {parameter.name}"
        if parameter.kind != parameter.POSITIONAL_ONLY:
            yield f"{name} keyword {parameter.name}"
        if parameter.default is not parameter.empty:
            default = "sys.executable" if parameter.default == sys.executable else repr(parameter.default)
            yield f"{name} default {parameter.name}={default}"


def describe(module: object) -> Iterator[str]:
    for name in vars(module)["__all__"]:
        item = getattr(module, name)
        yield from (f"{name} is a {base.__name__}" for base in item.__mro__[1:])
        for attribute, member in inspect.getmembers(item):
            if attribute == "__init__" or not attribute.startswith("_"):
                yield f"{name}.{attribute} {type(member).__name__}"
                if inspect.isfunction(member):
                    yield from parameters(f"{name}.{attribute}", member)


if __name__ == "__main__":
    print(*describe(import_with_stubs()), sep="\n")
