// Writes the types that the console is checked against, from the OpenAPI file.

import { mkdirSync, writeFileSync } from "node:fs";
import generate, { astToString } from "openapi-typescript";
import ts from "typescript";

const { NumberKeyword, BigIntKeyword, NullKeyword } = ts.SyntaxKind;

/** The console reads an integer beyond 2^53 as a BigInt. */
function transform({ format, type }) {
  if (format !== "int64") return undefined;
  const kinds = [NumberKeyword, BigIntKeyword, ...(type.includes("null") ? [NullKeyword] : [])];
  return ts.factory.createUnionTypeNode(kinds.map(ts.factory.createKeywordTypeNode));
}

const types = await generate(new URL("../../crates/web/openapi.json", import.meta.url), {
  transform,
});
const folder = new URL("node_modules/.cache/", import.meta.url);
mkdirSync(folder, { recursive: true });
writeFileSync(new URL("api.d.ts", folder), astToString(types));
