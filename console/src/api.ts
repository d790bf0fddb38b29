// Requests to the node that has served the page.
import { type Bytes, fromText, percentEncoded } from "./bytes";

export class RequestError extends Error {
  constructor(
    /** 0: there was no answer. */
    readonly status: number,
    message: string,
    /** The request may have taken effect. */
    readonly isUnknown = false,
  ) {
    super(message);
  }
}

export const hasStatus = (error: unknown, ...statuses: number[]): boolean =>
  error instanceof RequestError && statuses.includes(error.status);

// The login lasts as long as the tab. It is no cookie, so the browser never adds it to a request of another page.
const LOGIN = "fluxkv-login";

export const hasLogin = (): boolean => sessionStorage.getItem(LOGIN) !== null;

export function setLogin(user: string, password: string): void {
  sessionStorage.setItem(LOGIN, `Basic ${btoa(fromText(`${user}:${password}`))}`);
}

export function forgetLogin(): void {
  sessionStorage.removeItem(LOGIN);
}

/** The window gets this event when the node asks for a login. */
export const LOGIN_NEEDED = "fluxkv-login-needed";

export type Query = Record<string, Bytes | number | undefined>;

export function queryText(query: Query): string {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value === undefined ? [] : [`${name}=${percentEncoded(String(value))}`],
  );
  return pairs.length === 0 ? "" : `?${pairs.join("&")}`;
}

export interface Options {
  /** Follows the path. */
  key?: Bytes;
  query?: Query;
  headers?: Record<string, string>;
  body?: BlobPart;
  signal?: AbortSignal;
  /** For the header of the answer. */
  timeoutMs?: number;
  /** Uses POST /long even for a short target, so that the answer may have a long cursor. */
  isLong?: boolean;
}

const TARGET_BYTES_MAX = 4000;
const TIMEOUT_MS = 20_000;

async function errorOf(response: Response): Promise<RequestError> {
  const body = (await response.json().catch(() => null)) as { error?: { message: string; outcome: string } } | null;
  const message = body?.error?.message ?? `the answer has the status ${String(response.status)}`;
  return new RequestError(response.status, message, body?.error?.outcome === "unknown");
}

/** Throws a RequestError unless the answer is a success. */
export async function request(method: string, path: string, options: Options = {}): Promise<Response> {
  const target = path + percentEncoded(options.key ?? "") + queryText(options.query ?? {});
  // A browser would take these two keys for folders.
  const isLong = options.isLong ?? (target.length > TARGET_BYTES_MAX || options.key === "." || options.key === "..");
  const parts = [...(isLong ? [`${method} ${target}\n`] : []), ...(options.body === undefined ? [] : [options.body])];
  const login = sessionStorage.getItem(LOGIN);
  const abort = new AbortController();
  const stop = (): void => abort.abort();
  const timer = setTimeout(stop, options.timeoutMs ?? TIMEOUT_MS);
  options.signal?.throwIfAborted();
  options.signal?.addEventListener("abort", stop, { once: true });
  let response: Response;
  try {
    // The address is relative, so that a proxy may put the node under any path.
    response = await fetch(`..${isLong ? "/long" : target}`, {
      method: isLong ? "POST" : method,
      headers: { "X-Requested-With": "console", ...(login !== null && { Authorization: login }), ...options.headers },
      body: parts.length === 0 ? null : new Blob(parts),
      signal: abort.signal,
    });
  } catch {
    throw new RequestError(0, "the node does not answer", method !== "GET");
  } finally {
    clearTimeout(timer);
  }
  if (response.ok) return response;
  if (response.status === 401) window.dispatchEvent(new Event(LOGIN_NEEDED));
  throw await errorOf(response);
}

export async function get<Answer>(path: string, options: Options = {}): Promise<Answer> {
  return (await request("GET", path, options)).json() as Promise<Answer>;
}

export async function post(path: string, body: object): Promise<void> {
  await request("POST", path, { body: JSON.stringify(body) });
}
