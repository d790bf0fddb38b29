// Keys and values are any bytes. The console holds them as strings with one character for each byte, which can be
// compared, sliced and used in maps, and turns them into text only to show them.

export type Bytes = string;

/** In an answer, bytes come as text under their name, or in Base64 under NAME_base64. */
export type WithBytes<Name extends string> = Partial<Record<Name | `${Name}_base64`, string>>;

const isAscii = (text: string): boolean => !/[\u0080-\uffff]/.test(text);
const hex = (byte: number): string => byte.toString(16).padStart(2, "0");

export function fromArray(array: Uint8Array): Bytes {
  const parts: string[] = [];
  for (let at = 0; at < array.length; at += 8192) parts.push(String.fromCharCode(...array.subarray(at, at + 8192)));
  return parts.join("");
}

export function toArray(bytes: Bytes): Uint8Array<ArrayBuffer> {
  const array = new Uint8Array(bytes.length);
  for (let at = 0; at < bytes.length; at++) array[at] = bytes.charCodeAt(at);
  return array;
}

export function fromText(text: string): Bytes {
  return isAscii(text) ? text : fromArray(new TextEncoder().encode(text));
}

/** Bytes that are no UTF-8 become U+FFFD. */
export function toText(bytes: Bytes): string {
  return isAscii(bytes) ? bytes : new TextDecoder("utf-8", { ignoreBOM: true }).decode(toArray(bytes));
}

export function bytesOf<Name extends string>(object: WithBytes<Name>, name: Name): Bytes | undefined {
  const text: string | undefined = object[name];
  const base64: string | undefined = object[`${name}_base64`];
  return text !== undefined ? fromText(text) : base64 !== undefined ? atob(base64) : undefined;
}

export function percentEncoded(bytes: Bytes): string {
  return bytes.replace(/[^\w.~:*-]/g, (char) => `%${hex(char.charCodeAt(0))}`);
}

export function percentDecoded(text: string): Bytes {
  return fromText(text).replace(/%([0-9a-f]{2})/gi, (_, digits: string) => String.fromCharCode(parseInt(digits, 16)));
}

export interface Piece {
  text: string;
  /** The text is \xHH, once or several times. */
  isEscaped: boolean;
}

// A run of printable ASCII, one well-formed character of UTF-8 (RFC 3629), or any byte.
const TOKEN = new RegExp(
  "([ -~]+)|([\xc2-\xdf][\x80-\xbf]|\xe0[\xa0-\xbf][\x80-\xbf]|[\xe1-\xec\xee\xef][\x80-\xbf]{2}|" +
    "\xed[\x80-\x9f][\x80-\xbf]|\xf0[\x90-\xbf][\x80-\xbf]{2}|[\xf1-\xf3][\x80-\xbf]{3}|" +
    "\xf4[\x80-\x8f][\x80-\xbf]{2})|[^]",
  "g",
);
// These are invisible, or turn the text around them. The joiner is a part of many emojis and scripts.
const MISLEADING = /(?![\u200c\u200d])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;

/** Splits bytes into what can be shown as it is, and what needs escapes. `hasLines`: line feeds and tabs stay. */
export function pieces(bytes: Bytes, hasLines = false): Piece[] {
  const all: Piece[] = [];
  for (const [token, ascii, wide] of bytes.matchAll(TOKEN)) {
    const char = wide === undefined ? undefined : decodeURIComponent(percentEncoded(wide));
    const isSpace = hasLines && (token === "\n" || token === "\t");
    const plain = ascii ?? (isSpace ? token : char !== undefined && !MISLEADING.test(char) ? char : undefined);
    const text = plain ?? [...token].map((each) => `\\x${hex(each.charCodeAt(0))}`).join("");
    const last = all.at(-1);
    if (last?.isEscaped === (plain === undefined)) last.text += text;
    else all.push({ text, isEscaped: plain === undefined });
  }
  return all;
}

export function isPlainText(bytes: Bytes): boolean {
  return pieces(bytes, true).every((piece) => !piece.isEscaped);
}

/** The text that `unescaped` turns into the same bytes. */
export function escaped(bytes: Bytes, hasLines = false): string {
  return pieces(bytes, hasLines)
    .map((piece) => (piece.isEscaped ? piece.text : piece.text.replaceAll("\\", "\\\\")))
    .join("");
}

/** Reads \xHH and \\. Any other backslash stays. */
export function unescaped(text: string): Bytes {
  return fromText(text).replace(/\\(?:x([0-9a-fA-F]{2})|\\)/g, (_, digits?: string) =>
    digits === undefined ? "\\" : String.fromCharCode(parseInt(digits, 16)),
  );
}

/** Lines of 16 bytes: the offset, the bytes in hexadecimal, and those that are printable. */
export function hexDump(bytes: Bytes, offset: number): string {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const line = bytes.slice(at, at + 16);
    const digits = [...line].map((char, i) => hex(char.charCodeAt(0)) + (i === 7 ? "  " : " ")).join("");
    lines.push(`${(offset + at).toString(16).padStart(8, "0")}  ${digits.padEnd(50)}${line.replace(/[^ -~]/g, ".")}`);
  }
  return lines.join("\n");
}
