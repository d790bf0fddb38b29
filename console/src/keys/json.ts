// Indents JSON without turning it into values, which would round large numbers and drop repeated names.
import { type Bytes, isPlainText, toText } from "../bytes";

export interface Token {
  text: string;
  kind: "name" | "string" | "literal" | "mark";
}

const INDENT_MAX = 32;

/** Null unless the bytes are a JSON object or array. */
export function jsonTokens(bytes: Bytes): Token[] | null {
  if (!/^\s*[[{]/.test(bytes) || !isPlainText(bytes.replaceAll("\r\n", "\n"))) return null;
  const text = toText(bytes);
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  const tokens: Token[] = [];
  let depth = 0;
  const newLine = (): string => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  const parts = text.matchAll(/("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?|([[{]\s*[\]}])|([[\]{},])|[^\s[\]{},]+/g);
  for (const [part, string, colon, empty, mark] of parts) {
    if (string !== undefined) tokens.push({ text: colon ? `${string}: ` : string, kind: colon ? "name" : "string" });
    else if (empty !== undefined) tokens.push({ text: empty.replace(/\s/g, ""), kind: "mark" });
    else if (mark === undefined) tokens.push({ text: part, kind: "literal" });
    else {
      depth += "[{".includes(mark) ? 1 : mark === "," ? 0 : -1;
      tokens.push({ text: "]}".includes(mark) ? newLine() + mark : mark + newLine(), kind: "mark" });
    }
  }
  return tokens;
}
