// A string as text, JSON or hexadecimal, a page at a time.
import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { hexDump, pieces } from "../bytes";
import { Choices, Pager, Shown } from "../parts/basics";
import { changedAddress, go } from "../route";
import { type Token, jsonTokens } from "./json";
import type { Found } from "./store";

// Both divide a block.
const TEXT_PAGE_BYTES = 16 << 10;
const HEX_PAGE_BYTES = 2 << 10;
const COLORED_TOKENS_MAX = 10_000;

function Json({ tokens }: { tokens: Token[] }): VNode {
  if (tokens.length > COLORED_TOKENS_MAX) return <>{tokens.map((token) => token.text).join("")}</>;
  return <>{tokens.map(({ text, kind }) => (kind === "mark" ? text : <span class={`json-${kind}`}>{text}</span>))}</>;
}

interface Props {
  string: NonNullable<Found["string"]>;
  offset: number;
  /** The form that the address asks for. */
  as: string | undefined;
}

export function Value({ string: { size, start, block }, offset, as }: Props): VNode {
  const tokens = useMemo(() => (block.length === size ? jsonTokens(block) : null), [block, size]);
  const looksBinary = pieces(block.slice(0, 256), true).filter((piece) => piece.isEscaped).length > 16;
  const forms = ["Text", ...(tokens === null ? [] : ["JSON"]), "Hex"];
  const form = forms.find((name) => name.toLowerCase() === as) ?? (tokens ? "JSON" : looksBinary ? "Hex" : "Text");
  const pageBytes = form === "Hex" ? HEX_PAGE_BYTES : TEXT_PAGE_BYTES;
  // The value may have shrunk below the offset.
  const first = offset < start + block.length ? offset - (offset % pageBytes) : start;
  const page = block.slice(first - start, first - start + pageBytes);
  const links = forms.map((name): [string, string] => [name, changedAddress({ as: name.toLowerCase() })]);
  return (
    <>
      <div class="spread bar">
        <Choices label="Form" present={form} all={links} />
        {form !== "JSON" && (
          <Pager first={first} size={pageBytes} total={size} go={(to) => go({ offset: to, as: form.toLowerCase() })} />
        )}
      </div>
      <pre class={`value ${form === "Hex" ? "hex" : ""}`} tabIndex={0} aria-label="Value">
        {form === "JSON" && tokens !== null ? (
          <Json tokens={tokens} />
        ) : form === "Hex" ? (
          hexDump(page, first)
        ) : (
          <Shown bytes={page} most={pageBytes} hasLines />
        )}
      </pre>
    </>
  );
}
