// Usage: node build.js OUTPUT.cc
// Bundles the console, and writes its files as the C++ source that defines src/console/files.h.
import { readFileSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { buildSync } from "esbuild";

const COMPRESSED_BYTES_MAX = 250_000;

/** @param {string} name */
const here = (name) => fileURLToPath(new URL(name, import.meta.url));

/** The licences of the libraries ask for their notices in every copy. */
const notices = ["preact", "uplot"]
  .map((name) => `/*! ${name}\n${readFileSync(here(`node_modules/${name}/LICENSE`), "utf8")}*/`)
  .join("\n");

const bundled = buildSync({
  absWorkingDir: here("."),
  entryPoints: { app: "src/main.tsx" },
  outdir: "bundle",
  bundle: true,
  minify: true,
  format: "esm",
  target: ["chrome111", "firefox121", "safari17"],
  footer: { js: notices },
  write: false,
}).outputFiles;

const files = [
  ...bundled.map((file) => ({ name: basename(file.path), bytes: Buffer.from(file.contents) })),
  ...["index.html", "icon.svg"].map((name) => ({ name, bytes: readFileSync(here(`src/${name}`)) })),
].map((file) => ({ ...file, gzipped: gzipSync(file.bytes, { level: 9 }) }));

const compressed = files.reduce((sum, file) => sum + file.gzipped.length, 0);
if (compressed > COMPRESSED_BYTES_MAX) {
  throw new Error(
    `the console has ${String(compressed)} bytes compressed; the limit is ${String(COMPRESSED_BYTES_MAX)}`,
  );
}

/** @type {Record<string, string>} */
const contentTypes = {
  html: "text/html; charset=utf-8",
  js: "text/javascript; charset=utf-8",
  css: "text/css; charset=utf-8",
  svg: "image/svg+xml",
};

// Compilers limit the length of a string literal, but not that of an array.
/** @param {string} name @param {Buffer} bytes */
const array = (name, bytes) => `const unsigned char ${name}[] = {${bytes.join(",")}};`;

writeFileSync(
  process.argv[2] ?? "files.cc",
  `// Written by console/build.js.
#include "console/files.h"

namespace flux::console {
namespace {
${files.map((file, i) => `${array(`kPlain${String(i)}`, file.bytes)}\n${array(`kGzipped${String(i)}`, file.gzipped)}`).join("\n")}

std::string_view text_of(std::span<const unsigned char> bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}
}  // namespace

std::span<const File> files() {
  static const File all[] = {
${files
  .map((file, i) => {
    const type = contentTypes[file.name.split(".").pop() ?? ""] ?? "application/octet-stream";
    return `      {"${file.name}", "${type}", text_of(kPlain${String(i)}), text_of(kGzipped${String(i)})},`;
  })
  .join("\n")}
  };
  return all;
}
}  // namespace flux::console
`,
);
