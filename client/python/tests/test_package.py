import ast
import graphlib
import inspect
import pickle
import unittest
from pathlib import Path

import pbft_client as pbft


def imports(file: Path) -> set[str]:
    """Return the modules that a file imports, even if only within a function or for its types."""
    found: set[str] = set()
    for node in ast.walk(ast.parse(file.read_bytes())):
        if isinstance(node, ast.ImportFrom) and node.module:
            found.add(node.module)
        elif isinstance(node, ast.Import):
            found.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            found.add("pbft_client")
    return {name.removeprefix("pbft_client.").replace("pbft_client", "__init__") for name in found}


class PackageTest(unittest.TestCase):
    def test_the_modules_import_each_other_without_cycles(self) -> None:
        graph = {file.stem: imports(file) for file in Path(pbft.__file__).parent.glob("*.py")}
        self.assertIn("_client", graph["__init__"])
        graphlib.TopologicalSorter(graph).prepare()

    def test_both_clients_have_the_same_methods(self) -> None:
        def methods(kind: type) -> dict[str, object]:
            found = inspect.getmembers(kind, inspect.isfunction)
            return {name: inspect.signature(f).parameters for name, f in found if not name.startswith("_")}

        self.assertEqual(methods(pbft.AsyncClient), methods(pbft.Client))

    def test_every_error_can_be_pickled(self) -> None:
        refused = pbft.RefusedError("PERMISSION_DENIED", "no")
        request = pbft.SignedRequest(client="a", number=1, session=2, op="", signature="")
        special = [
            pbft.RefusedError("NOT_FOUND", "no"),
            pbft.UnknownOutcomeError(request, refused),
            pbft.ApplicationError("no", pbft.Answer(b"ERROR no", 1, 0, (0, 1, 2), "{}")),
            pbft.ConditionError(pbft.Answer(b"", 1, 0, (0, 1, 2), "{}"), step=1),
        ]
        plain = {getattr(pbft, name) for name in pbft.__all__ if name.endswith("Error")} - {type(e) for e in special}
        for error in special + [kind("no") for kind in plain]:
            error.__cause__ = refused
            copy = pickle.loads(pickle.dumps(error))
            self.assertEqual((type(copy), str(copy), vars(copy)), (type(error), str(error), vars(error)))
            self.assertEqual(copy.__cause__.code, refused.code)
