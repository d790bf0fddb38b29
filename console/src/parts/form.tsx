// A dialog that asks for a few texts.
import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { Dialog } from "./dialog";

export interface Input {
  label: string;
  value?: string;
  hint?: string;
  /** Makes it a choice among these; the first one is the default. */
  choices?: string[];
  type?: "password" | "lines";
}

interface Props {
  title: string;
  verb?: string;
  inputs: Input[];
  /** Both get the texts in the order of `inputs`. */
  run: (...texts: string[]) => Promise<unknown>;
  command?: (...texts: string[]) => string;
  close: () => void;
  children?: ComponentChildren;
}

export function Form({ title, verb = "Save", inputs, run, command, close, children }: Props): VNode {
  const [texts, setTexts] = useState(inputs.map((input) => input.value ?? input.choices?.[0] ?? ""));
  const control = ({ label, hint, choices, type }: Input, at: number): VNode => {
    const onInput = ({ currentTarget: { value } }: { currentTarget: { value: string } }): void =>
      setTexts((before) => before.map((text, i) => (i === at ? value : text)));
    const shared = { "aria-label": label, value: texts[at], onInput };
    if (choices !== undefined)
      return (
        <select {...shared}>
          {choices.map((choice) => (
            <option>{choice}</option>
          ))}
        </select>
      );
    if (type === "lines") return <textarea {...shared} rows={6} spellcheck={false} placeholder={hint} />;
    if (type === "password")
      return <input {...shared} type="password" autocomplete="new-password" placeholder={hint} />;
    return <input {...shared} class="mono" spellcheck={false} placeholder={hint} />;
  };
  return (
    <Dialog title={title} verb={verb} command={command?.(...texts)} run={() => run(...texts)} close={close}>
      {children}
      {inputs.map((input, at) => (
        <label>
          {input.label}
          {control(input, at)}
        </label>
      ))}
    </Dialog>
  );
}
