// Reads and changes one key. Every change names the version that the user has seen.
import type { FieldPage } from "./answers";
import { type Options, RequestError, hasStatus, request } from "../api";
import { type Bytes, fromArray } from "../bytes";

export interface Place {
  keyspace: Bytes;
  key: Bytes;
}

/** Values are loaded in blocks of this size. A larger one is not edited in the page. */
export const BLOCK_BYTES = 256 << 10;

export interface Found {
  /** Undefined: the key does not exist. */
  tag: string | undefined;
  /** By the browser's clock. */
  expiresAt?: number;
  /** For a string: its size, and the block that was asked for. */
  string?: { size: number; start: number; block: Bytes };
  /** For a hash. */
  fields?: number;
  /** For a list, a set, a sorted set or a stream. */
  otherType?: string;
}

export function ask(method: string, path: string, place: Place, options: Options = {}): Promise<Response> {
  return request(method, path, { ...options, key: place.key, query: { keyspace: place.keyspace, ...options.query } });
}

export const bodyOf = async (response: Response): Promise<Bytes> =>
  fromArray(new Uint8Array(await response.arrayBuffer()));

function headOf(response: Response): Found {
  const ttl = response.headers.get("Flux-TTL");
  // A proxy that compresses makes the tag weak.
  const tag = response.headers.get("ETag")?.replace(/^W\//, "");
  return { tag, expiresAt: ttl === null ? undefined : Date.now() + Number(ttl) };
}

async function findCollection(place: Place, signal: AbortSignal): Promise<Found> {
  try {
    const response = await ask("GET", "/fields/", place, { query: { limit: 1 }, signal });
    return { ...headOf(response), fields: ((await response.json()) as FieldPage).count };
  } catch (error) {
    if (!hasStatus(error, 409)) throw error;
    const response = await ask("GET", "/type/", place, { signal });
    const { type } = (await response.json()) as { type: string };
    if (type === "string" || type === "hash") throw error;
    return { ...headOf(response), otherType: type };
  }
}

export async function find(place: Place, start: number, signal: AbortSignal): Promise<Found> {
  try {
    const headers = { Range: `bytes=${String(start)}-${String(start + BLOCK_BYTES - 1)}` };
    const response = await ask("GET", "/kv/", place, { headers, signal });
    const block = await bodyOf(response);
    const size = response.headers.get("Content-Range")?.split("/")[1];
    const string = size === undefined ? { size: block.length, start: 0, block } : { size: Number(size), start, block };
    return { ...headOf(response), string };
  } catch (error) {
    if (hasStatus(error, 416) && start > 0) return find(place, 0, signal);
    if (hasStatus(error, 404) && /no such key/.test((error as Error).message)) return { tag: undefined };
    // The key is no string, or the user may read only hashes.
    if (!hasStatus(error, 409, 403)) throw error;
    return findCollection(place, signal).catch((second: unknown) => {
      throw hasStatus(error, 403) ? error : second;
    });
  }
}

/** Fails unless the key still has the tag. */
export function change(
  method: string,
  path: string,
  place: Place,
  tag: string | undefined,
  options: Options = {},
): Promise<void> {
  return ifUnchanged(tag, (guard) => ask(method, path, place, { ...options, ...guard }));
}

/** Gives `write` the options that make its request depend on the tag. */
export async function ifUnchanged(tag: string | undefined, write: (guard: Options) => Promise<unknown>): Promise<void> {
  const headers: Record<string, string> = tag === undefined ? { "If-None-Match": "*" } : { "If-Match": tag };
  try {
    await write({ headers, timeoutMs: 120_000 });
  } catch (error) {
    if (!hasStatus(error, 412)) throw error;
    const why = tag === undefined ? "the key exists already" : "somebody has changed the key since it was loaded";
    throw new RequestError(412, `${why}, so nothing was written`);
  }
}

export async function download(response: Response, name: Bytes): Promise<void> {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(await response.blob());
  link.download = `${name.slice(0, 100).replace(/[^\w-]+/g, "_")}.bin`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
