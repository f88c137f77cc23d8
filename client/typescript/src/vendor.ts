// Everything that the library takes from other packages. The script bundle.js replaces the compiled form of this module
// with one that contains those packages, because a browser cannot import a package by its name.

// Parsing a configuration is synchronous, and WebCrypto is not.
export { sha256 } from "@noble/hashes/sha2.js";
export { CST, Lexer, parseAllDocuments } from "yaml";
