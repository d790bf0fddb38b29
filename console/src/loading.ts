// Hooks that load data for a view, and stop when the view is gone.
import { useEffect, useRef, useState } from "preact/hooks";

export interface Loaded<Value> {
  /** The newest value; it stays after an error. Undefined: there is none yet. */
  value: Value | undefined;
  /** Of the newest attempt. */
  error: Error | undefined;
  reload: () => void;
}

export const asError = (thrown: unknown): Error => (thrown instanceof Error ? thrown : new Error(String(thrown)));

/** Waits for the time, and then until the tab is visible. So a hidden console costs the node nothing. */
export async function pause(millis: number, signal: AbortSignal): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, millis));
  while (document.hidden && !signal.aborted) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}

type Loader<Value> = (signal: AbortSignal, before: Value | undefined) => Promise<Value>;

/** Loads anew when `subject` changes, and never shows the value of another subject. */
export function useLoaded<Value>(load: Loader<Value>, subject: unknown[], everyMs?: number): Loaded<Value> {
  const name = JSON.stringify(subject);
  const [state, setState] = useState<{ name: string; value?: Value; error?: Error }>({ name });
  const [round, setRound] = useState(0);
  const newest = useRef({ load, state });
  newest.current = { load, state };
  useEffect(() => {
    const abort = new AbortController();
    let attempt = new AbortController();
    void (async () => {
      let value = newest.current.state.name === name ? newest.current.state.value : undefined;
      do {
        let error: Error | undefined;
        // Requests listen to their signal for good, so each attempt has its own.
        attempt = new AbortController();
        try {
          value = await newest.current.load(attempt.signal, value);
        } catch (thrown) {
          error = asError(thrown);
        }
        if (abort.signal.aborted) return;
        setState({ name, value, error });
        if (everyMs !== undefined) await pause(everyMs, abort.signal);
      } while (everyMs !== undefined && !abort.signal.aborted);
    })();
    return () => {
      abort.abort();
      attempt.abort();
    };
  }, [name, round, everyMs]);
  const isCurrent = state.name === name;
  return {
    value: isCurrent ? state.value : undefined,
    error: isCurrent ? state.error : undefined,
    reload: () => setRound((before) => before + 1),
  };
}
