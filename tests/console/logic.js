// The parts of the console that need no browser, with seeded random inputs.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

const sources = new URL("../../console/src/", import.meta.url);
const modules = ["bytes", "format", "keys/difference", "keys/folders", "keys/json", "keys/search"];
const [bundle] = createRequire(sources)("esbuild").buildSync({
  stdin: { contents: modules.map((name) => `export * from "./${name}";`).join(""), resolveDir: fileURLToPath(sources) },
  bundle: true,
  format: "esm",
  write: false,
}).outputFiles;
const it = await import(`data:text/javascript;base64,${Buffer.from(bundle.contents).toString("base64")}`);

let seed = 1;
const below = (limit) => (seed = (seed * 48271) % 2147483647) % limit;
const some = (parts, most) => Array.from({ length: below(most) }, () => parts[below(parts.length)]);

const BYTES = [
  ..."ax4:/*?[]\\%+ \n\r\t\0\x7f\x80\xc3\xa4\xff",
  "\xe2\x80\xae",
  "\xef\xbb\xbf",
  "\xed\xa0\x80",
  "\xf0\x9f\x99\x82",
];
for (let round = 0; round < 5000; round++) {
  const bytes = some(BYTES, 12).join("");
  assert.equal(it.unescaped(it.escaped(bytes, round % 2 === 0)), bytes);
  assert.equal(it.percentDecoded(it.percentEncoded(bytes)), bytes);
  assert.doesNotMatch(it.escaped(bytes), /[\p{Cc}\p{Cf}\ufffd]/u);
  if (it.isPlainText(bytes)) assert.equal(it.fromText(it.toText(bytes)), bytes);
  assert.deepEqual(it.parseSearch(it.searchFor(bytes)), { prefix: bytes, pattern: undefined });
}
assert.deepEqual(it.parseSearch("a\\x2a"), { prefix: "", pattern: "*a\\**" });
assert.deepEqual(it.parseSearch("user:[0-3]*"), { prefix: "user:", pattern: "user:[0-3]*" });
assert.deepEqual(it.parseSearch("a*b*"), { prefix: "a", pattern: "a*b*" });

// With so few lines, all of them are near a change or there is a mark.
for (let round = 0; round < 2000; round++) {
  const [a, b] = [0, 1].map(() => [..."q", ...some([..."abc"], 5)]);
  const lines = it.difference(a.join("\n"), b.join("\n"));
  if (lines.some((line) => line.kind === "skipped")) continue;
  const without = (kind) => lines.filter((line) => line.kind !== kind).map((line) => line.bytes);
  assert.deepEqual([without("added"), without("removed")], [a, b]);
}
const changed = it.difference('{"a":1,"b":2}', '{"a":1,"b":3}').filter((line) => line.kind !== "same");
assert.deepEqual(
  changed.map((line) => line.bytes),
  ['  "b": 2', '  "b": 3'],
);

const document = { 'a":,[': [1.5, {}, [], null, "\\"], b: { c: true } };
const indented = it.jsonTokens(JSON.stringify(document)).map((token) => token.text);
assert.equal(indented.join(""), JSON.stringify(document, null, 2));

const tree = new it.Tree("");
for (let i = 0; i < 600_000; i++) tree.add([`flat${i}`, `user:${i}`, `deep:${i}/x`, `flat${i}`][i % 4]);
tree.add("late:1");
const rows = tree.rows(() => true);
const counted = rows.map((row) => (row.kind === "key" ? 1 : row.kind === "unlisted" ? row.parent.unlisted : 0));
assert.equal(
  counted.reduce((sum, each) => sum + each),
  600_001,
  "every key is listed or counted",
);
assert(rows.length < 200_000 && rows.some((row) => row.key === "late:1"));

assert.deepEqual(["90", "1h 30M", "2 days", "1.5s", "0", "x", "5 years", ""].map(it.parseDuration), [
  90_000,
  5_400_000,
  172_800_000,
  1500,
  null,
  null,
  null,
  null,
]);
assert.equal(it.commandLine("a", "it's $x", ""), "a 'it'\\''s $x' ''");
