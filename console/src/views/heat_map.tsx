// The load of the shards over the last hour: time runs to the right, and the shards lie in the order of their keys.
import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Load, LoadRow } from "../answers";
import { get } from "../api";
import { clock, count, shortCount } from "../format";
import { useLoaded } from "../loading";
import { Card } from "../parts/basics";
import { Await, Empty } from "../parts/states";
import { color, useTheme } from "../theme";

const HOUR_MS = 3_600_000;
const COLUMNS_MIN = 12;

async function loadColumns(signal: AbortSignal, before: Load | undefined): Promise<Load> {
  const after_ms = Math.max(0, (before?.columns.at(-1)?.at_ms ?? 0) - 30_000);
  const load = await get<Load>("/cluster/load", { query: { after_ms }, signal });
  const oldest = (load.columns.at(-1)?.at_ms ?? 0) - HOUR_MS;
  const kept = before?.columns.filter((column) => column.at_ms > oldest && column.at_ms <= after_ms) ?? [];
  // After a split the old columns have other rows.
  const rowsOf = (each?: Load): string => each?.rows.map((row) => row.first_shard).join() ?? "";
  if (after_ms > 0 && rowsOf(before) !== rowsOf(load)) return loadColumns(signal, undefined);
  return { ...load, columns: [...kept, ...load.columns] };
}

function nameOf(row: LoadRow): string {
  return row.shards === 1
    ? `shard ${String(row.first_shard)} of ${row.keyspace}, in group ${String(row.group)}`
    : `${count(row.shards, "shard")} of ${row.keyspace}, from shard ${String(row.first_shard)} on`;
}

function Picture({ load, show }: { load: Load; show: (firstShard: number) => void }): VNode {
  const canvas = useRef<HTMLCanvasElement>(null);
  const [pointed, setPointed] = useState<{ time: number; row: number }>();
  const theme = useTheme();
  const last = load.columns.at(-1)?.at_ms ?? 0;
  const oldest = Math.max(load.columns[0]?.at_ms ?? 0, last - HOUR_MS);
  const width = Math.max(COLUMNS_MIN, (last - oldest) / load.interval_ms + 1);
  const first = last - (width - 1) * load.interval_ms;
  const top = Math.max(1, ...load.columns.map((column) => Math.max(...column.operations_per_second)));

  // One pixel for each cell; the style sheet enlarges them.
  useEffect(() => {
    const context = canvas.current?.getContext("2d");
    if (!context) return;
    const steps = [0, 1, 2, 3, 4, 5, 6, 7].map((step) => color(`heat-${String(step)}`));
    context.clearRect(0, 0, width, load.rows.length);
    for (const column of load.columns) {
      column.operations_per_second.forEach((operations, row) => {
        // The root keeps a little load visible beside a hot shard.
        context.fillStyle = steps[Math.ceil(Math.sqrt(operations / top) * 7)] ?? "";
        context.fillRect((column.at_ms - first) / load.interval_ms, row, 1, 1);
      });
    }
  }, [load, theme]);

  const point = (event: MouseEvent): { time: number; row: number } => {
    const { clientWidth, clientHeight } = event.currentTarget as HTMLElement;
    return {
      time: first + Math.floor((event.offsetX / clientWidth) * width) * load.interval_ms,
      row: Math.min(load.rows.length - 1, Math.floor((event.offsetY / clientHeight) * load.rows.length)),
    };
  };
  const placeOf = (row: number): number => load.rows.slice(0, row).reduce((sum, each) => sum + each.shards, 0);
  const operations = load.columns.find((column) => column.at_ms === (pointed?.time ?? last))?.operations_per_second;
  const place = pointed?.row ?? operations?.indexOf(Math.max(...operations)) ?? 0;
  const row = load.rows[place];
  const isIdle = pointed === undefined && !operations?.[place];
  return (
    <figure class="heat">
      <canvas
        ref={canvas}
        width={width}
        height={load.rows.length}
        role="img"
        aria-label="Operations a second, by shard and time"
        onMouseMove={(event) => setPointed(point(event))}
        onMouseLeave={() => setPointed(undefined)}
        onClick={(event) => show(placeOf(point(event).row))}
      />
      <div class="aside spread">
        <span>{clock(first)}</span>
        <span>
          0 <i class="scale" /> {shortCount(top)} a second
        </span>
        <span>{clock(last)}</span>
      </div>
      <figcaption>
        {isIdle || row === undefined ? (
          "No shard has load now."
        ) : (
          <>
            {pointed === undefined ? "The busiest now" : clock(pointed.time)}:{" "}
            <button class="link" onClick={() => show(placeOf(place))}>
              {nameOf(row)}
            </button>
            , with {count(operations?.[place] ?? 0, "operation")} a second.
          </>
        )}
      </figcaption>
    </figure>
  );
}

/** `show` gets the place of a shard among all shards. */
export function HeatMap({ show }: { show: (firstShard: number) => void }): VNode {
  const load = useLoaded(loadColumns, [], 5000);
  return (
    <Card title="Load" tools={<span class="aside">A write counts at each of its copies</span>}>
      <Await data={load}>
        {(value) =>
          value.columns.length === 0 || value.rows.length === 0 ? (
            <Empty title="The first measurements come within fifteen seconds" />
          ) : (
            <Picture load={value} show={show} />
          )
        }
      </Await>
    </Card>
  );
}
