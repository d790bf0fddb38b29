// How the elements of each type are added, changed and deleted: what to ask for, and the command that does it.
import { type Bytes, escaped, unescaped } from "../bytes";
import type { Input } from "../parts/form";
import { type Word, run } from "./command";
import type { Place } from "./store";

export interface Edit {
  inputs: Input[];
  words: (...texts: string[]) => Word[];
}

/** `row` has the cells of an element, as keys/elements.tsx shows them. */
interface Edits {
  add: (key: Bytes) => Edit;
  change?: (key: Bytes, row: Bytes[]) => Edit;
  remove: (place: Place, row: Bytes[]) => Word[] | Promise<Word[]>;
}

const bytesInput = (label: string, value: Bytes = ""): Input => ({ label, type: "lines", value: escaped(value, true) });

// Redis has no command that deletes by index, only the first or the last element with a value.
async function removeFromList({ keyspace, key }: Place, [index = "", value = ""]: Bytes[]): Promise<Word[]> {
  for (const end of [1, -1]) {
    if ((await run(keyspace, ["LPOS", key, value, "RANK", end])) === Number(index)) return ["LREM", key, end, value];
  }
  throw new Error(
    "the list has changed, or has this value above and below, too; then first edit it to a value of its own",
  );
}

export const EDITS: Record<string, Edits | undefined> = {
  list: {
    add: (key) => ({
      inputs: [bytesInput("Value"), { label: "Place", choices: ["last", "first"] }],
      words: (value, place) => [place === "last" ? "RPUSH" : "LPUSH", key, unescaped(value)],
    }),
    change: (key, [index = "", old]) => ({
      inputs: [bytesInput("Value", old)],
      words: (value) => ["LSET", key, index, unescaped(value)],
    }),
    remove: removeFromList,
  },
  set: {
    add: (key) => ({ inputs: [bytesInput("Member")], words: (member) => ["SADD", key, unescaped(member)] }),
    remove: ({ key }, [member = ""]) => ["SREM", key, member],
  },
  zset: {
    add: (key) => ({
      inputs: [bytesInput("Member"), { label: "Score" }],
      words: (member, score) => ["ZADD", key, unescaped(score.trim()), unescaped(member)],
    }),
    change: (key, [, old, member = ""]) => ({
      inputs: [{ label: "Score", value: old }],
      words: (score) => ["ZADD", key, unescaped(score.trim()), member],
    }),
    remove: ({ key }, [, , member = ""]) => ["ZREM", key, member],
  },
};
