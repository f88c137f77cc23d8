// Parses YAML as the replicas do. Their parser accepts a few things that the standard forbids.

import { ConfigError } from "./errors.js";
import { CST, Lexer, parseAllDocuments } from "./vendor.js";

/** The replicas ignore the version of YAML that a file names. */
const VERSION_DIRECTIVE = /^%(?=YAML[ \t]+1\.\d)/m;
const EMPTY: unknown[] = [null, "", "~", "null", "Null", "NULL"];
/** The lexer emits these besides the pieces of the text. */
const SIGNALS = [CST.DOCUMENT, CST.FLOW_END, CST.SCALAR];

export function unreadable(problem: string): ConfigError {
  return new ConfigError(`cannot parse the configuration: ${problem}`);
}

/** Returns the only document in a file. All values stay strings, even a cluster id that looks like a number. */
export function parseYaml(text: string): unknown {
  const lines = text.replace(/\r\n?|[\x85\u2028\u2029]/g, "\n");
  const source = indentEnclosedLines(lines.replace(VERSION_DIRECTIVE, "#"));
  const documents = parseAllDocuments(source, { schema: "failsafe" });

  // The replicas need no space before a comment that follows a bracket or a quote.
  const errors = documents.flatMap((document) => document.errors);
  const error = errors.find(({ code, pos }) => code !== "MISSING_CHAR" || source[pos[0]] !== "#");
  if (error) {
    // The parser's message quotes the text, which may be from the wrong file.
    const problem = error.code === "DUPLICATE_KEY" ? "a setting is repeated" : "it is not valid YAML";
    throw unreadable(`${problem} at line ${error.linePos?.[0].line}`);
  }

  let values: unknown[];
  try {
    values = documents.map((document) => document.toJS({ mapAsMap: true }) as unknown);
  } catch {
    throw unreadable("it has an alias, which begins with *; write the value instead");
  }

  const filled = values.filter((value) => !EMPTY.includes(value));
  if (filled.length !== 1) throw unreadable(`it must hold one YAML document, but has ${filled.length}`);
  return filled[0];
}

/** Indents the lines within brackets or quotes, such as those of a pasted key, which the replicas take as they are. */
function indentEnclosedLines(text: string): string {
  const indent = " ".repeat(64); // This is deeper than any setting.
  let result = "";
  for (let rest = text; rest !== "";) {
    const part = firstPart(rest);
    result += opens(part) ? part.replaceAll("\n", `\n${indent}`) : part;
    rest = rest.slice(part.length);
  }
  return result;
}

const opens = (text: string) => /^[[{"']/.test(text);

/** Returns the value in brackets or quotes with which a text begins, or else all that precedes the first one. */
function firstPart(text: string): string {
  let part = "";
  let depth = 0;
  for (const token of new Lexer().lex(text)) {
    if (SIGNALS.includes(token)) continue;
    if (part !== "" && depth === 0 && (opens(text) || opens(token))) return part;

    part += token;
    if (token === "[" || token === "{") depth++;
    if (token === "]" || token === "}") depth--;
  }
  return text;
}
