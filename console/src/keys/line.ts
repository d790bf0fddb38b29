// A typed line as the words of a command, and an answer as lines, both as redis-cli has them.
import { type Bytes, escaped, fromText } from "../bytes";
import { type Answer, bytesIn } from "./command";

const ESCAPES: Partial<Record<string, string>> = { n: "\n", r: "\r", t: "\t", b: "\b", a: "\x07" };
const TEXT_BYTES_MAX = 16 << 10;

/** Throws if a quote is open, or is not followed by a space. */
export function wordsOf(line: string): Bytes[] {
  // \s would also match a byte of a longer character.
  const word = /[ \t]*([^ \t"']*)(?:"((?:\\[^]|[^"\\])*)"|'((?:\\'|[^'])*)')?(?:[ \t]+|$)/y;
  const bytes = fromText(line.trim());
  const words: Bytes[] = [];
  while (word.lastIndex < bytes.length) {
    const found = word.exec(bytes);
    if (found === null) throw new Error("a quote is not closed, or no space follows it");
    const [, plain = "", double = "", single = ""] = found;
    const unquoted = double.replace(
      /\\(?:x([0-9a-fA-F]{2})|([^]))/g,
      (_, digits: string | undefined, letter: string) =>
        digits === undefined ? (ESCAPES[letter] ?? letter) : String.fromCharCode(parseInt(digits, 16)),
    );
    words.push(plain + unquoted + single.replaceAll("\\'", "'"));
  }
  return words;
}

type Exact = Answer | { digits: string } | Exact[];

function linesOf(answer: Exact): string[] {
  if (answer === null) return ["(nil)"];
  if (typeof answer === "number") return [`(integer) ${String(answer)}`];
  if (Array.isArray(answer)) {
    const width = String(answer.length).length + 2;
    const lines = answer.flatMap((each, at) =>
      linesOf(each).map((line, i) => (i === 0 ? `${String(at + 1)}) ` : "").padStart(width) + line),
    );
    return lines.length === 0 ? ["(empty array)"] : lines;
  }
  if (typeof answer === "object" && "digits" in answer) return [`(integer) ${answer.digits}`];
  const bytes = bytesIn(answer);
  const rest = bytes.length > TEXT_BYTES_MAX ? ` … ${String(bytes.length - TEXT_BYTES_MAX)} more bytes` : "";
  return [`"${escaped(bytes.slice(0, TEXT_BYTES_MAX)).replaceAll('"', '\\"')}"${rest}`];
}

/** `body` is that of POST /command. Integers keep all their digits, which a number of JavaScript would not. */
export function answerLines(body: string): string[] {
  const exact = body.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d{16,})/g, (all, digits?: string) =>
    digits === undefined ? all : `{"digits":"${digits}"}`,
  );
  return linesOf((JSON.parse(exact) as { answer: Exact }).answer);
}
