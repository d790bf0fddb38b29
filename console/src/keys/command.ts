// Commands of Redis, through POST /command.
import { type Options, request } from "../api";
import { type Bytes, fromText } from "../bytes";

export type Text = string | { bytes_base64: string };
export type Answer = Text | number | null | Answer[];
export type Word = Bytes | number;

export const bytesIn = (text: Text): Bytes => (typeof text === "string" ? fromText(text) : atob(text.bytes_base64));

export function send(keyspace: Bytes, words: Word[], options: Options = {}): Promise<Response> {
  const body = JSON.stringify(words.map((word) => ({ bytes_base64: btoa(String(word)) })));
  return request("POST", "/command", { ...options, query: { keyspace }, body });
}

export async function run<Result>(keyspace: Bytes, words: Word[], options: Options = {}): Promise<Result> {
  return ((await (await send(keyspace, words, options)).json()) as { answer: Result }).answer;
}
