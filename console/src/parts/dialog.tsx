// Asks before a change, carries it out, and stays open with the reason if that fails.
import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { asError } from "../loading";
import { Command } from "./basics";
import { Failure } from "./states";

interface Props {
  title: string;
  /** The label of the button that does it. */
  verb: string;
  isDangerous?: boolean;
  /** The command that does the same. */
  command?: string;
  run: () => Promise<unknown>;
  close: () => void;
  children?: ComponentChildren;
}

export function Dialog({ title, verb, isDangerous, command, run, close, children }: Props): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<Error>();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  // The browser returns the focus to where it was only if it closes the dialog itself.
  const end = (): void => dialog.current?.close();
  const submit = (event: Event): void => {
    event.preventDefault();
    if (isBusy) return;
    setBusy(true);
    run()
      .then(end, (thrown: unknown) => setError(asError(thrown)))
      .finally(() => setBusy(false));
  };
  return (
    <dialog ref={dialog} onClose={close} aria-label={title}>
      <form onSubmit={submit}>
        <h2>{title}</h2>
        {children}
        {command !== undefined && (
          <div>
            <p class="aside">This command does the same:</p>
            <Command text={command} />
          </div>
        )}
        {error !== undefined && <Failure error={error} />}
        <footer>
          <button type="button" onClick={end}>
            Cancel
          </button>
          <button class={isDangerous ? "dangerous" : "primary"} aria-busy={isBusy}>
            {verb}
          </button>
        </footer>
      </form>
    </dialog>
  );
}

/** A place for one dialog at a time. `open` takes a function that makes the dialog from its `close`. */
export function useDialog(): [dialog: VNode | undefined, open: (make: (close: () => void) => VNode) => void] {
  const [dialog, setDialog] = useState<VNode>();
  return [dialog, (make) => setDialog(make(() => setDialog(undefined)))];
}
