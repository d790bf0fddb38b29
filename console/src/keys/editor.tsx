// The dialogs that change a key.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Bytes, escaped, fromText, isPlainText, toArray, toText, unescaped } from "../bytes";
import { parseDuration } from "../format";
import { Dialog } from "../parts/dialog";

interface EditorProps {
  title: string;
  /** Asks for the name of a new key or field, under this label. */
  nameLabel?: string;
  /** Undefined: the value is too large for the page, and can only be replaced by a file. */
  value: Bytes | undefined;
  save: (value: BlobPart, name: Bytes) => Promise<void>;
  close: () => void;
}

export function Editor({ title, nameLabel, value, save, close }: EditorProps): VNode {
  // A text area would change or hide some bytes. Plain text is spared the doubled backslashes.
  const [isPlain] = useState(() => isPlainText(value ?? ""));
  const [text, setText] = useState(() => (isPlain ? toText(value ?? "") : escaped(value ?? "", true)));
  const [name, setName] = useState("");
  const [file, setFile] = useState<File>();
  const run = (): Promise<void> => save(file ?? toArray(isPlain ? fromText(text) : unescaped(text)), unescaped(name));
  return (
    <Dialog title={title} verb="Save" run={run} close={close}>
      {nameLabel !== undefined && (
        <label>
          {nameLabel}
          <input class="mono" required value={name} onInput={(event) => setName(event.currentTarget.value)} />
        </label>
      )}
      {value !== undefined && (
        <label>
          Value {!isPlain && <span class="aside">\xHH is a byte, and \\ a backslash</span>}
          <textarea
            rows={12}
            spellcheck={false}
            disabled={file !== undefined}
            value={text}
            onInput={(event) => setText(event.currentTarget.value)}
          />
        </label>
      )}
      <label>
        {value === undefined ? "The value is too large to edit here. Replace it by a file" : "Or take a file"}
        <input
          type="file"
          required={value === undefined}
          onChange={(event) => setFile(event.currentTarget.files?.[0])}
        />
      </label>
    </Dialog>
  );
}

/** `save` gets null for no expiry. */
export function ExpiryEditor({
  save,
  close,
}: {
  save: (millis: number | null) => Promise<void>;
  close: () => void;
}): VNode {
  const [text, setText] = useState("");
  const run = async (): Promise<void> => {
    const millis = parseDuration(text);
    if (millis === null && text.trim() !== "") throw new Error("that is no time; write it as 90s, 1h30m or 7d");
    await save(millis);
  };
  return (
    <Dialog title="Change the expiry" verb={text.trim() === "" ? "Never expire" : "Save"} run={run} close={close}>
      <label>
        Expires in
        <input placeholder="90s, 1h30m or 7d" value={text} onInput={(event) => setText(event.currentTarget.value)} />
      </label>
    </Dialog>
  );
}
