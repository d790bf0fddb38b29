// The small parts of which all views are made.
import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { type Bytes, pieces } from "../bytes";
import { count } from "../format";

export type Tone = "good" | "warning" | "critical" | "notice" | "plain";

const ICONS = {
  good: "M5 12.5l4.5 4.5L19 7.5",
  warning: "M12 6v8M12 18v.1",
  critical: "M7 7l10 10M17 7L7 17",
  notice: "M12 11v7M12 6.5v.1",
  theme: "M12 3a9 9 0 1 0 9 9 7 7 0 0 1-9-9z",
  open: "M9 6l6 6-6 6",
};

export function Icon({ name }: { name: keyof typeof ICONS }): VNode {
  return (
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={ICONS[name]} />
    </svg>
  );
}

export function Card(props: { title: string; tools?: ComponentChildren; children: ComponentChildren }): VNode {
  return (
    <section class="card" aria-label={props.title}>
      <header>
        <h2>{props.title}</h2>
        <div class="tools">{props.tools}</div>
      </header>
      {props.children}
    </section>
  );
}

export function Badge({ tone = "plain", children }: { tone?: Tone; children: ComponentChildren }): VNode {
  return <span class={`badge ${tone}`}>{children}</span>;
}

/** Shows any bytes as text, with escapes for those that are not. Beyond `most` bytes it says how many follow. */
export function Shown({ bytes, most = 200, hasLines }: { bytes: Bytes; most?: number; hasLines?: boolean }): VNode {
  return (
    <bdi class="bytes">
      {pieces(bytes.slice(0, most), hasLines).map((piece) =>
        piece.isEscaped ? <span class="escape">{piece.text}</span> : piece.text,
      )}
      {bytes === "" && <span class="aside">(empty)</span>}
      {bytes.length > most && <span class="aside">… {count(bytes.length - most)} more bytes</span>}
    </bdi>
  );
}

export function Command({ text }: { text: string }): VNode {
  const [copied, setCopied] = useState("");
  const copy = (event: Event): void => {
    const code = (event.currentTarget as Element).previousElementSibling;
    // Without TLS a browser offers no clipboard, so the text is selected for the user's own key press.
    if (isSecureContext) void navigator.clipboard.writeText(text).then(() => setCopied(text));
    else if (code !== null) getSelection()?.selectAllChildren(code);
  };
  return (
    <div class="command">
      <code>{text}</code>
      <button type="button" class="quiet" onClick={copy}>
        {copied === text ? "Copied" : isSecureContext ? "Copy" : "Select"}
      </button>
    </div>
  );
}

export function Table({ heads, children }: { heads: string[]; children: ComponentChildren }): VNode {
  return (
    <div class="scrolls" tabIndex={0}>
      <table>
        <thead>
          <tr>
            {heads.map((head) => (
              // A head that begins with # stands above numbers.
              <th class={head.startsWith("#") ? "number" : ""}>{head.replace(/^#/, "")}</th>
            ))}
          </tr>
        </thead>
        <tbody>{children}</tbody>
      </table>
    </div>
  );
}

/** Links of which one is the present one. */
export function Choices(props: { label: string; present: string; all: [name: string, href: string][] }): VNode {
  return (
    <nav class="choices" aria-label={props.label}>
      {props.all.map(([name, href]) => (
        <a href={href} aria-current={name === props.present ? "true" : undefined}>
          {name}
        </a>
      ))}
    </nav>
  );
}

export function Pager(props: { first: number; size: number; total: number; go: (first: number) => void }): VNode {
  const { first, size, total, go } = props;
  if (first === 0 && total <= size) return <></>;
  const last = Math.max(0, Math.ceil(total / size) - 1) * size;
  const step = (label: string, sign: string, to: number): VNode => (
    <button class="quiet" aria-label={label} disabled={to === first} onClick={() => go(to)}>
      {sign}
    </button>
  );
  return (
    <span class="pager">
      {step("First page", "«", 0)}
      {step("Previous page", "‹", Math.max(0, Math.min(first - size, last)))}
      {count(Math.min(first + 1, total))}–{count(Math.min(first + size, total))} of {count(total)}
      {step("Next page", "›", first + size < total ? first + size : first)}
      {step("Last page", "»", last)}
    </span>
  );
}
