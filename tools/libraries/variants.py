"""Breaks one rule of a library at a time, and requires one of that library's own tests to notice.

    variants.py [--quick] python|typescript [NAME...]

The variants are listed in variants/LIBRARY*.toml. Each replaces some text in one file of a temporary copy, and names
the test that must then fail an assertion. The TypeScript library must have been compiled. With --quick, only the
variants that are marked as quick are run, and those for TypeScript are checked for syntax, but not for names that do
not exist. All variants must apply in either case.
"""

import argparse
import compileall
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from py_compile import PycInvalidationMode
from typing import Protocol

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
PATIENCE = 120  # This timeout only turns a hang into a failure.


class Unusable(Exception):
    """A variant proves nothing, because it cannot be applied or run."""


@dataclass(frozen=True)
class Variant:
    name: str
    file: str
    edits: list[tuple[str, str]]
    test: str
    quick: bool = False

    def apply(self, sources: Path) -> str:
        """Return the broken text of the variant's file."""
        text = (sources / self.file).read_text(encoding="utf-8")
        for old, new in self.edits:
            if text.count(old) != 1 or old == new:
                raise Unusable(f"{self.name}: {self.file} must have this text once, and it must change: {old}")
            text = text.replace(old, new)
        return text


def run(command: Sequence[str], directory: Path, text: str = "", **environment: str) -> tuple[bool, str]:
    """Return whether a command has succeeded, and its output."""
    done = subprocess.run(
        command,
        cwd=directory,
        env=os.environ | environment,
        input=text,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        timeout=PATIENCE,
    )
    return done.returncode == 0, done.stdout


class Library(Protocol):
    """A temporary copy of a library, with its tests."""

    sources: Path

    def build(self, variants: list[Variant], quick: bool) -> list[tuple[Path, str]]:
        """Return the file that each variant replaces in the copy, and its text. Refuse one that is not valid code."""

    def check_tests(self, tests: set[str]) -> None:
        """Raise an error unless the tests exist and pass."""

    def fails_assertion(self, test: str) -> tuple[bool, str]:
        """Report whether a test fails an assertion, and in no other way. Return its output too."""


class Python:
    def __init__(self, copy: Path) -> None:
        self._copy = copy / "client/python"
        for folder in "src", "tests":
            shutil.copytree(ROOT / "client/python" / folder, self._copy / folder)
        self.sources = self._copy / "src/pbft_client"

        # The default check of a compiled file, by its source's time and size, could miss a replacement.
        compileall.compile_dir(self._copy, quiet=1, force=True, invalidation_mode=PycInvalidationMode.CHECKED_HASH)

    def build(self, variants: list[Variant], quick: bool) -> list[tuple[Path, str]]:
        texts = [variant.apply(self.sources) for variant in variants]
        with tempfile.TemporaryDirectory() as folder:
            for variant, text in zip(variants, texts):
                (Path(folder) / f"{variant.name}.py").write_text(text, encoding="utf-8")
            valid, output = run([sys.executable, "-m", "flake8", "--isolated", "--select=E9,F82", "."], Path(folder))
        if not valid:
            raise Unusable(output)
        return [(self.sources / variant.file, text) for variant, text in zip(variants, texts)]

    def check_tests(self, tests: set[str]) -> None:
        passed, output = self._run(sorted(tests))
        if not passed:
            raise Unusable(f"the tests fail even without a variant:\n{output}")

    def fails_assertion(self, test: str) -> tuple[bool, str]:
        _, output = self._run([test])
        return bool(re.search(r"^FAILED \(failures=\d+\)$", output, re.MULTILINE)), output

    def _run(self, tests: list[str]) -> tuple[bool, str]:
        command = [sys.executable, "-B", "-m", "unittest", "--failfast", *tests]
        return run(command, self._copy, PYTHONPATH=os.pathsep.join(["src", "tests"]))


class TypeScript:
    def __init__(self, copy: Path) -> None:
        self._original = ROOT / "client/typescript"
        self._copy = copy / "client/typescript"
        shutil.copytree(self._original / "build", self._copy / "build")
        shutil.copy(self._original / "package.json", self._copy)
        self.sources = self._original / "src"

    def build(self, variants: list[Variant], quick: bool) -> list[tuple[Path, str]]:
        files = [{"name": v.name, "file": f"src/{v.file}", "text": v.apply(self.sources)} for v in variants]
        command = ["node", "build/test/compile.js", *(["--quick"] if quick else [])]
        valid, output = run(command, self._original, json.dumps(files))
        if not valid:
            raise Unusable(output)
        paths = [(self._copy / "build/src" / variant.file).with_suffix(".js") for variant in variants]
        return list(zip(paths, json.loads(output)))

    def check_tests(self, tests: set[str]) -> None:
        by_file: dict[str, list[str]] = {}
        for test in tests:
            file, name = test.split(": ", 1)
            by_file.setdefault(file, []).append(name)

        for file, names in by_file.items():
            output = self._run(file, names)
            if f"\n# pass {len(names)}\n# fail 0\n" not in output:
                raise Unusable(f"these tests must exist, and pass without a variant: {names}\n{output}")

    def fails_assertion(self, test: str) -> tuple[bool, str]:
        file, name = test.split(": ", 1)
        output = self._run(file, [name])
        return "\n# fail 1\n" in output and "\n  code: 'ERR_ASSERTION'\n" in output, output

    def _run(self, file: str, names: list[str]) -> str:
        pattern = f"--test-name-pattern=^({'|'.join(map(re.escape, names))})$"
        return run(["node", "--test-reporter=tap", pattern, f"build/test/{file}.test.js"], self._copy)[1]


LIBRARIES: dict[str, Callable[[Path], Library]] = {"python": Python, "typescript": TypeScript}


def survives(library: Library, variant: Variant, path: Path, text: str) -> bool:
    original = path.read_bytes()
    path.write_text(text, encoding="utf-8")
    try:
        caught, output = library.fails_assertion(variant.test)
    except subprocess.TimeoutExpired:
        caught, output = False, "the test has not ended"
    finally:
        path.write_bytes(original)

    if not caught:
        print(f'"{variant.name}" is not caught by an assertion of "{variant.test}":\n{output[-3000:]}')
    return not caught


def check(language: str, library: Library, names: list[str], quick: bool) -> bool:
    # The files are read as one, so that a name which two of them use is an error.
    files = sorted(HERE.glob(f"variants/{language}*.toml"))
    listed = tomllib.loads("\n".join(file.read_text(encoding="utf-8") for file in files))
    variants = {name: Variant(name, **fields) for name, fields in listed.items()}
    for variant in variants.values():
        variant.apply(library.sources)

    if unknown := set(names) - variants.keys():
        raise Unusable(f"there is no variant with the name {unknown.pop()}")
    chosen = [variants[name] for name in names] or [v for v in variants.values() if v.quick or not quick]
    built = library.build(chosen, quick)
    library.check_tests({variant.test for variant in chosen})

    survivors = sum(survives(library, variant, path, text) for variant, (path, text) in zip(chosen, built))
    print(f"{language}: the tests have caught {len(chosen) - survivors} of {len(chosen)} broken variants")
    return survivors == 0


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("language", choices=LIBRARIES)
    parser.add_argument("names", nargs="*")
    arguments = parser.parse_args()

    with tempfile.TemporaryDirectory(prefix="pbft-variants-") as folder:
        copy = Path(folder)
        for vectors in "docs", "internal":
            (copy / vectors).symlink_to(ROOT / vectors)
        library = LIBRARIES[arguments.language](copy)
        try:
            sys.exit(0 if check(arguments.language, library, arguments.names, arguments.quick) else 1)
        except Unusable as error:
            sys.exit(str(error))


if __name__ == "__main__":
    main()
