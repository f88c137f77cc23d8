// Compiles the broken variants of tools/libraries/variants.py. It reads a list of them in JSON, and prints a list of
// their texts in JavaScript. It fails if one has a syntax error or, without --quick, uses a name that does not exist,
// since a test could then fail for the wrong reason.

import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { json } from "node:stream/consumers";

import ts from "typescript";

interface Variant {
  name: string;
  file: string;
  text: string;
}

/** These are the codes of the errors about unknown names and properties. A variant need not have the right types. */
const UNKNOWN_NAME = [2304, 2339, 2551, 2552];

const options = { target: ts.ScriptTarget.ES2023, module: ts.ModuleKind.ESNext, verbatimModuleSyntax: true };
const quick = process.argv.includes("--quick");

let current: Variant | undefined;
const variantOf = (path: string) => (current && resolve(path) === resolve(current.file) ? current : undefined);
const checker = ts.createLanguageService({
  getCompilationSettings: () => ({
    ...options,
    strict: true,
    types: ["node"],
    moduleResolution: ts.ModuleResolutionKind.Bundler,
  }),
  getScriptFileNames: () => ["src/node.ts"],
  getScriptVersion: (path) => variantOf(path)?.name ?? "",
  getScriptSnapshot: (path) => ts.ScriptSnapshot.fromString(variantOf(path)?.text ?? readFileSync(path, "utf8")),
  getCurrentDirectory: () => process.cwd(),
  getDefaultLibFileName: ts.getDefaultLibFilePath,
  directoryExists: (path) => ts.sys.directoryExists(path),
  fileExists: (path) => ts.sys.fileExists(path),
  readFile: (path) => ts.sys.readFile(path),
});

function compile(variant: Variant): string {
  const { outputText, diagnostics = [] } = ts.transpileModule(variant.text, {
    compilerOptions: options,
    reportDiagnostics: true,
  });

  current = variant;
  const semantic = quick ? [] : checker.getSemanticDiagnostics(variant.file);
  const [problem] = [...diagnostics, ...semantic.filter(({ code }) => UNKNOWN_NAME.includes(code))];
  if (problem) throw new Error(`${variant.name}: ${ts.flattenDiagnosticMessageText(problem.messageText, "\n")}`);
  return outputText;
}

const variants = (await json(process.stdin)) as Variant[];
console.log(JSON.stringify(variants.map(compile)));
