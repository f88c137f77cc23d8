/** Prints the package's public names as lines of the form NAME: FACT, which tools/breaking compares. */

import { readFileSync } from "node:fs";

import ts from "typescript";

const manifest = JSON.parse(readFileSync("package.json", "utf8")) as {
  name: string;
  exports: Record<string, { default: string }>;
};
const entries = Object.entries(manifest.exports).map(([path, file]) => ({
  name: manifest.name + path.slice(1),
  source: file.default.replace(/^\.\/dist\/(.*)\.js$/, "src/$1.ts"),
}));
const config: unknown = ts.readConfigFile("tsconfig.json", (path) => readFileSync(path, "utf8")).config;
const program = ts.createProgram(
  entries.map((entry) => entry.source),
  ts.parseJsonConfigFileContent(config, ts.sys, ".").options,
);
const checker = program.getTypeChecker();

const NAMED_TYPE = /(readonly )?[\w"]+(<\w+>)?(\[\])?/.source;
const UNION = new RegExp(`${NAMED_TYPE}( \\| ${NAMED_TYPE})+`, "g");

/** Prints a type. It sorts the members of unions, which the compiler lists in the order in which it first met them. */
function show(type: ts.Type): string {
  const text = checker.typeToString(type, undefined, ts.TypeFormatFlags.NoTruncation);
  return text.replace(UNION, (union) => union.split(" | ").sort().join(" | "));
}

/** Yields a line with the required parameters, and one for each optional parameter. */
function* describeCalls(name: string, signatures: readonly ts.Signature[]): Generator<string, void> {
  for (const signature of signatures) {
    const required = [];
    for (const [i, parameter] of signature.parameters.entries()) {
      const declaration = parameter.valueDeclaration as ts.ParameterDeclaration;
      const type = (declaration.dotDotDotToken ? "..." : "") + show(checker.getTypeOfSymbol(parameter));
      if (checker.isOptionalParameter(declaration)) yield `${name}: optional parameter ${i}, ${type}`;
      else required.push(type);
    }
    yield `${name}: (${required.join(", ")}) => ${show(signature.getReturnType())}`;
  }
}

/** Returns the public members of a type, without those that it inherits from built-in types such as Error. */
function membersOf(type: ts.Type): ts.Symbol[] {
  return type.getProperties().filter(({ name, declarations: [declaration] = [] }) => {
    if (!declaration || name.startsWith("#") || declaration.getSourceFile().isDeclarationFile) return false;
    return !(ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier);
  });
}

function* describeValue(name: string, symbol: ts.Symbol): Generator<string, void> {
  const type = checker.getTypeOfSymbol(symbol);
  if (symbol.flags & (ts.SymbolFlags.Function | ts.SymbolFlags.Method)) {
    yield* describeCalls(name, type.getNonNullableType().getCallSignatures());
    return;
  }
  const readonly = symbol.declarations?.some((d) => ts.getCombinedModifierFlags(d) & ts.ModifierFlags.Readonly);
  yield `${name}: ${readonly ? "readonly property" : "property"}, ${show(type)}`;
}

function* describe(name: string, symbol: ts.Symbol): Generator<string, void> {
  if (symbol.flags & ts.SymbolFlags.Function) return yield* describeValue(name, symbol);
  const type = checker.getDeclaredTypeOfSymbol(symbol);
  if (type.isUnion()) {
    for (const member of type.types) yield `${name}: may be ${show(member)}`;
    return;
  }
  if (!type.isClassOrInterface()) throw new Error(`${name} is not a function, a class, an interface or a union`);
  const members = membersOf(type);
  for (const member of members) yield* describeValue(`${name}.${member.name}`, member);
  if (type.isClass()) {
    const statics = checker.getTypeOfSymbol(symbol);
    yield `${name}: class${checker
      .getBaseTypes(type)
      .map((base) => ` that extends ${show(base)}`)
      .join("")}`;
    yield* describeCalls(`${name}.constructor`, statics.getConstructSignatures());
    for (const member of membersOf(statics)) yield* describeValue(`${name}.${member.name} (static)`, member);
  } else {
    const required = members.filter((member) => !(member.flags & ts.SymbolFlags.Optional)).map((member) => member.name);
    yield `${name}: interface that requires ${required.sort().join(", ") || "nothing"}`;
  }
}

for (const entry of entries) {
  const file = program.getSourceFile(entry.source);
  const module = file && checker.getSymbolAtLocation(file);
  if (!module) throw new Error(`${entry.source} is not a module`);
  for (const exported of checker.getExportsOfModule(module)) {
    const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
    const isValue =
      symbol.flags & ts.SymbolFlags.Value && !exported.declarations?.some(ts.isTypeOnlyImportOrExportDeclaration);
    console.log(`${exported.name}: ${isValue ? "value" : "type"} in ${entry.name}`);
    for (const line of describe(exported.name, symbol)) console.log(line);
  }
}
