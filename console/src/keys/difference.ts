// The difference between two values, line by line.
import { type Bytes, fromText } from "../bytes";
import { jsonTokens } from "./json";

export interface Line {
  /** "skipped" stands for lines that are the same, and far from a change. */
  kind: "same" | "removed" | "added" | "skipped";
  bytes: Bytes;
}

const CONTEXT_LINES = 2;
// Beyond this product of the numbers of lines, the middle counts as replaced.
const COMPARISONS_MAX = 250_000;

function linesOf(bytes: Bytes | undefined): Bytes[] {
  if (bytes === undefined) return [];
  const tokens = jsonTokens(bytes);
  return (tokens === null ? bytes : fromText(tokens.map((token) => token.text).join(""))).split("\n");
}

const as = (kind: Line["kind"], lines: Bytes[]): Line[] => lines.map((bytes) => ({ kind, bytes }));

/** By the longest common subsequence. */
function compare(a: Bytes[], b: Bytes[]): Line[] {
  if (a.length * b.length > COMPARISONS_MAX) return [...as("removed", a), ...as("added", b)];
  const width = b.length + 1;
  const lengths = new Uint32Array((a.length + 1) * width);
  const common = (i: number, j: number): number => lengths[i * width + j] ?? 0;
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      lengths[i * width + j] = a[i] === b[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
    }
  }
  const lines: Line[] = [];
  for (let i = 0, j = 0; i < a.length || j < b.length;) {
    const isRemoved = j === b.length || (i < a.length && common(i + 1, j) >= common(i, j + 1));
    const kind = a[i] === b[j] ? "same" : isRemoved ? "removed" : "added";
    lines.push({ kind, bytes: (kind === "added" ? b[j] : a[i]) ?? "" });
    if (kind !== "added") i++;
    if (kind !== "removed") j++;
  }
  return lines;
}

/** Undefined stands for no value. JSON is indented first, so that one changed member is one line. */
export function difference(before: Bytes | undefined, after: Bytes | undefined): Line[] {
  const a = linesOf(before);
  const b = linesOf(after);
  let head = 0;
  while (head < a.length && a[head] === b[head]) head++;
  let tail = 0;
  while (tail < Math.min(a.length, b.length) - head && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  const all = [
    ...as("same", a.slice(0, head)),
    ...compare(a.slice(head, a.length - tail), b.slice(head, b.length - tail)),
    ...as("same", a.slice(a.length - tail)),
  ];
  const isNear = (i: number): boolean =>
    all.slice(Math.max(0, i - CONTEXT_LINES), i + CONTEXT_LINES + 1).some((line) => line.kind !== "same");
  return all.flatMap((line, i) => (isNear(i) ? [line] : i === 0 || isNear(i - 1) ? as("skipped", ["…"]) : []));
}
