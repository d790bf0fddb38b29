// What people type to find keys: a text that the keys contain, or a pattern as in SCAN. \xHH is any byte.
import { type Bytes, escaped, fromText } from "../bytes";

export interface Search {
  /** All keys that match begin with it. A user needs the right to this prefix only. */
  prefix: Bytes;
  /** Undefined: all keys with the prefix match. */
  pattern: Bytes | undefined;
}

export function parseSearch(text: string): Search {
  let pattern = "";
  let literal = "";
  let prefix: Bytes | undefined;
  let wildcards = 0;
  for (const [token, digits, quoted] of fromText(text).matchAll(/\\x([0-9a-fA-F]{2})|\\([^])|[^]/g)) {
    if ("*?[".includes(token)) {
      prefix ??= literal;
      wildcards++;
      pattern += token;
      continue;
    }
    const byte = digits === undefined ? (quoted ?? token) : String.fromCharCode(parseInt(digits, 16));
    literal += byte;
    pattern += token === byte && byte !== "\\" ? byte : `\\${byte}`;
  }
  if (prefix === undefined) return { prefix: "", pattern: text === "" ? undefined : `*${pattern}*` };
  const isPrefixOnly = wildcards === 1 && literal === prefix && text.endsWith("*");
  return { prefix, pattern: isPrefixOnly ? undefined : pattern };
}

/** The search for all keys with a prefix. */
export const searchFor = (prefix: Bytes): string => `${escaped(prefix).replace(/[*?[]/g, "\\$&")}*`;
