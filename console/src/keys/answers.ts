// The answers about keys and their changes, as far as the console reads them (docs/protocols/http.md).
import type { WithBytes } from "../bytes";

export interface KeyPage {
  items: (WithBytes<"key" | "value"> & { type?: string; bytes?: number })[];
  cursor: string | null;
  progress_percent?: number;
}

export interface FieldPage {
  count: number;
  fields: (WithBytes<"name" | "value"> & { value_bytes?: number })[];
  cursor: string | null;
}

/** docs/formats/feed.md */
export type Change = WithBytes<"key" | "value" | "old"> & {
  op: "set" | "del" | "expire" | "clear";
  cause?: string;
  type?: string;
  fields?: WithBytes<"name" | "value">[];
  elements?: { op: string }[];
  version: string;
  prev?: string;
  time: string;
  value_bytes?: number;
  old_bytes?: number;
};

export interface IndexDefinition {
  name: string;
  fields: { name: string; kind: "tag" | "numeric" | "text" | "vector" | "geo" }[];
}

export type Match = WithBytes<"key"> & { score?: number; fields: (WithBytes<"name"> & WithBytes<"value">)[] };

export interface SearchPage {
  total: number;
  matches: Match[];
  cursor?: string;
}
