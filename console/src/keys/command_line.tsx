// A line for commands on keys, with completion and their syntax. The node judges each by the user's rights.
import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { get } from "../api";
import { toText } from "../bytes";
import { count } from "../format";
import { asError, useLoaded } from "../loading";
import { Card } from "../parts/basics";
import { Failure } from "../parts/states";
import { send } from "./command";
import { type KeysProps, KeyspaceChoice } from "./keys";
import { answerLines, wordsOf } from "./line";

const ENTRIES_KEPT = 100;
const LINES_SHOWN = 1000;
const HINTS_SHOWN = 8;

interface Known {
  name: string;
  syntax: string;
  summary: string;
}

interface Entry {
  keyspace: string;
  line: string;
  outcome: string | Error;
}

/** The commands that the line may still become, or the one that it is. */
function matching(all: Known[], line: string): Known[] {
  const typed = line.trimStart().replace(/\s+/g, " ").toUpperCase();
  return typed === ""
    ? []
    : all
        .filter(({ name }) => name.startsWith(typed) || typed.startsWith(`${name} `))
        .sort((a, b) => (a.name < b.name ? -1 : 1));
}

async function outcomeOf(keyspace: string, line: string): Promise<string> {
  const lines = answerLines(await (await send(keyspace, wordsOf(line))).text());
  const rest = lines.length > LINES_SHOWN ? [`… ${count(lines.length - LINES_SHOWN)} more lines`] : [];
  return [...lines.slice(0, LINES_SHOWN), ...rest].join("\n");
}

export function CommandLine({ query, keyspaces }: KeysProps): VNode {
  const keyspace = query.keyspace ?? "default";
  const known = useLoaded((signal) => get<{ commands: Known[] }>("/commands", { signal }), []);
  const [entries, setEntries] = useState<Entry[]>([]);
  const [line, setLine] = useState("");
  const [stepsBack, setStepsBack] = useState(0);
  const [isBusy, setBusy] = useState(false);
  const log = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => log.current?.scrollTo(0, log.current.scrollHeight), [entries]);
  const hints = matching(known.value?.commands ?? [], line);

  const submit = (event: Event): void => {
    event.preventDefault();
    // One at a time, so that commands take effect in the order in which they were typed.
    if (isBusy || line.trim() === "") return;
    setBusy(true);
    setLine("");
    setStepsBack(0);
    void outcomeOf(keyspace, line)
      .catch(asError)
      .then((outcome) => {
        setEntries((before) => [...before, { keyspace, line, outcome }].slice(-ENTRIES_KEPT));
        setBusy(false);
      });
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const [first] = hints;
    if (event.key === "Tab" && !event.shiftKey && first !== undefined && line.trimStart().length <= first.name.length) {
      setLine(`${first.name} `);
    } else if (event.key === "ArrowUp" || event.key === "ArrowDown") {
      const steps = Math.max(0, Math.min(entries.length, stepsBack + (event.key === "ArrowUp" ? 1 : -1)));
      setStepsBack(steps);
      setLine(entries[entries.length - steps]?.line ?? "");
    } else return;
    event.preventDefault();
  };

  return (
    <Card title="Command line" tools={<KeyspaceChoice query={query} keyspaces={keyspaces} />}>
      <div class="value transcript" role="log" tabIndex={0} ref={log}>
        {entries.length === 0 && (
          <p class="aside">
            Commands on keys run here, with your rights. Tab completes a name; the arrows recall a line.
          </p>
        )}
        {entries.map((entry) => (
          <div>
            <pre>
              <span class="aside">{toText(entry.keyspace)}&gt;</span> <strong>{entry.line}</strong>
            </pre>
            {typeof entry.outcome === "string" ? <pre>{entry.outcome}</pre> : <Failure error={entry.outcome} />}
          </div>
        ))}
      </div>
      <form class="query" onSubmit={submit}>
        <input
          type="search"
          class="mono"
          aria-label="Command"
          placeholder="HGETALL user:1"
          autocomplete="off"
          spellcheck={false}
          value={line}
          onInput={(event) => setLine(event.currentTarget.value)}
          onKeyDown={onKeyDown}
        />
        <button class="primary" aria-busy={isBusy}>
          Run
        </button>
      </form>
      <div class="hints" role="status">
        {hints.slice(0, HINTS_SHOWN).map(({ name, syntax, summary }) => (
          <p>
            <code>
              <strong>{name}</strong> {syntax}
            </code>{" "}
            <span class="aside">{summary}</span>
          </p>
        ))}
      </div>
    </Card>
  );
}
