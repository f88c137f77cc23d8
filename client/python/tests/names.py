"""Prints the package's public names as lines of the form NAME: FACT, which tools/breaking compares.

It reads the source, because that shows annotations in the same way under every version of Python.
"""

import ast
from collections.abc import Iterator
from pathlib import Path

PACKAGE = Path(__file__).parent.parent / "src" / "pbft_client"


def parse(module: str) -> list[ast.stmt]:
    return ast.parse((PACKAGE / f"{module}.py").read_text()).body


def is_public(name: str) -> bool:
    return not name.startswith("_") or name.endswith("__") and name != "__post_init__"


def decorators(node: ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef) -> str:
    return "".join(f"@{ast.unparse(decorator)} " for decorator in node.decorator_list)


def show_default(value: ast.expr) -> str:
    """Hide the name of a private constant, which may change."""
    return "..." if isinstance(value, ast.Name) and not is_public(value.id) else ast.unparse(value)


def has_default(field: ast.AnnAssign) -> bool:
    if ast.unparse(field.annotation).startswith("NotRequired["):
        return True
    match field.value:
        case ast.Call(ast.Name("field"), _, options):
            return any(option.arg in ("default", "default_factory") for option in options)
    return field.value is not None


def describe_function(name: str, node: ast.FunctionDef | ast.AsyncFunctionDef) -> Iterator[str]:
    """Yield a line with the required parameters, and one for each optional parameter."""
    args, required = node.args, []
    positional = args.posonlyargs + args.args
    first_optional = len(positional) - len(args.defaults)
    for i, arg in enumerate(positional):
        text = ast.unparse(arg) + (" (positional only)" if arg in args.posonlyargs else "")
        if i < first_optional:
            required.append(text)
        else:
            yield f"{name}: parameter {i}, {text} = {show_default(args.defaults[i - first_optional])}"
    for arg, default in zip(args.kwonlyargs, args.kw_defaults):
        if default is None:
            required.append(f"{ast.unparse(arg)} (keyword only)")
        else:
            yield f"{name}: keyword {ast.unparse(arg)} = {show_default(default)}"
    for stars, rest in ("*", args.vararg), ("**", args.kwarg):
        if rest:
            yield f"{name}: parameters {stars}{ast.unparse(rest)}"
    keyword = "async def" if isinstance(node, ast.AsyncFunctionDef) else "def"
    result = ast.unparse(node.returns) if node.returns else "Any"
    yield f"{name}: {decorators(node)}{keyword}({', '.join(required)}) -> {result}"


def flatten(node: ast.ClassDef, module: list[ast.stmt]) -> tuple[list[str], list[ast.stmt]]:
    """Return the public bases and the body of a class, including what it inherits from private classes."""
    bases: list[str] = []
    body: list[ast.stmt] = []
    for base in map(ast.unparse, node.bases):
        if is_public(base):
            bases.append(base)
        else:
            (parent,) = (other for other in module if isinstance(other, ast.ClassDef) and other.name == base)
            inherited_bases, inherited_body = flatten(parent, module)
            bases += inherited_bases
            body += inherited_body
    return bases, body + node.body


def describe_class(name: str, node: ast.ClassDef, module: list[ast.stmt]) -> Iterator[str]:
    bases, body = flatten(node, module)
    fields = [member for member in body if isinstance(member, ast.AnnAssign)]
    required = ", ".join(filter(is_public, (ast.unparse(field.target) for field in fields if not has_default(field))))
    yield f"{name}: {decorators(node)}class({', '.join(bases)})" + (required and f" that requires {required}")
    for i, field in enumerate(fields):
        if is_public(ast.unparse(field.target)):
            yield f"{name}: field {i}, {ast.unparse(field)}"
    for member in body:
        if isinstance(member, ast.FunctionDef | ast.AsyncFunctionDef) and is_public(member.name):
            yield from describe_function(f"{name}.{member.name}", member)
        elif isinstance(member, ast.Assign):
            yield from (f"{name}.{t}: attribute" for t in map(ast.unparse, member.targets) if is_public(t))
        for part in ast.walk(member):
            match part:
                case ast.Attribute(ast.Name("self"), attribute, ast.Store()) if is_public(attribute):
                    yield f"{name}.{attribute}: attribute"


def describe_package() -> Iterator[str]:
    for statement in parse("__init__"):
        match statement:
            case ast.ImportFrom(str(source), aliases):
                module = parse(source)
                for alias in aliases:
                    name = alias.asname or alias.name
                    match [node for node in module if getattr(node, "name", None) == alias.name]:
                        case [ast.ClassDef() as class_node]:
                            yield from describe_class(name, class_node, module)
                        case [ast.FunctionDef() | ast.AsyncFunctionDef() as function]:
                            yield from describe_function(name, function)
                        case _:
                            raise NotImplementedError(f"{name} is not a class or a function of {source}")
            case ast.Assign([ast.Name("__all__")], names):
                yield from (f"{exported}: in __all__" for exported in ast.literal_eval(names))
            case ast.Expr(ast.Constant()):
                pass  # This is the docstring.
            case _:
                raise NotImplementedError(f"cannot describe {ast.unparse(statement)}")


if __name__ == "__main__":
    print("\n".join(describe_package()))
