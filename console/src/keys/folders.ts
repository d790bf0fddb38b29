// A tree of keys by their prefixes, in bounded memory. Every key is counted, also if it is not listed.
import type { Bytes } from "../bytes";

const SEPARATOR = /[:/]/g;
const DEPTH_MAX = 16;
// For folders and for keys, each. So a million keys do not hide a folder beside them.
export const FOLDER_ENTRIES_MAX = 50_000;
// Once the tree has its share, a folder still gets its first few entries, until the tree has twice as much.
const FIRST_ENTRIES = 100;
const TREE_ENTRIES = 150_000;
const TREE_BYTES = 32 << 20;

export class Folder {
  /** All keys with the prefix. */
  count = 0;
  /** Those of them that are in no entry. */
  unlisted = 0;
  readonly folders = new Map<Bytes, Folder>();
  /** With their types. */
  readonly keys = new Map<Bytes, string | undefined>();
  private sorted: { folders: Folder[]; keys: Bytes[] } = { folders: [], keys: [] };

  constructor(readonly prefix: Bytes) {}

  entries(): { folders: Folder[]; keys: Bytes[] } {
    if (this.sorted.folders.length !== this.folders.size) {
      this.sorted.folders = [...this.folders.values()].sort((a, b) => (a.prefix < b.prefix ? -1 : 1));
    }
    if (this.sorted.keys.length !== this.keys.size) this.sorted.keys = [...this.keys.keys()].sort();
    return this.sorted;
  }
}

export type Row = { depth: number; parent: Folder } & (
  { kind: "folder"; folder: Folder; isOpen: boolean } | { kind: "key"; key: Bytes } | { kind: "unlisted" }
);

export class Tree {
  readonly root: Folder;
  private entries = 0;
  private bytes = 0;

  /** All keys begin with `prefix`. The root is the last whole folder in it. */
  constructor(prefix: Bytes) {
    this.root = new Folder(prefix.slice(0, Math.max(prefix.lastIndexOf(":"), prefix.lastIndexOf("/")) + 1));
  }

  add(key: Bytes, type: string | undefined): void {
    for (let folder = this.root, depth = 0; ; depth++) {
      folder.count++;
      SEPARATOR.lastIndex = folder.prefix.length;
      const isInner = depth < DEPTH_MAX && SEPARATOR.test(key);
      const prefix = isInner ? key.slice(0, SEPARATOR.lastIndex) : key;
      let inner = isInner ? folder.folders.get(prefix) : undefined;
      if (inner === undefined) {
        if (!this.reserve(folder, isInner ? folder.folders.size : folder.keys.size, key)) return void folder.unlisted++;
        if (!isInner) return void folder.keys.set(key, type);
        folder.folders.set(prefix, (inner = new Folder(prefix)));
      }
      folder = inner;
    }
  }

  // A slice keeps its whole key in memory.
  private reserve(folder: Folder, present: number, key: Bytes): boolean {
    const shares = Math.max(this.entries / TREE_ENTRIES, this.bytes / TREE_BYTES);
    const most = shares < 1 ? FOLDER_ENTRIES_MAX : shares < 2 || folder === this.root ? FIRST_ENTRIES : 0;
    if (present >= most) return false;
    this.entries++;
    this.bytes += key.length;
    return true;
  }

  rows(isOpen: (folder: Folder) => boolean): Row[] {
    const rows: Row[] = [];
    const visit = (parent: Folder, depth: number): void => {
      const { folders, keys } = parent.entries();
      for (const folder of folders) {
        rows.push({ kind: "folder", folder, isOpen: isOpen(folder), depth, parent });
        if (isOpen(folder)) visit(folder, depth + 1);
      }
      // It stands above the keys, so that nobody takes them for all.
      if (parent.unlisted > 0) rows.push({ kind: "unlisted", depth, parent });
      for (const key of keys) rows.push({ kind: "key", key, depth, parent });
    };
    visit(this.root, 0);
    return rows;
  }
}
