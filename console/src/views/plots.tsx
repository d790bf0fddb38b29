// The last hour of all nodes, as lines.
import type { VNode } from "preact";
import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import type { NodeSamples, Samples } from "../answers";
import { get } from "../api";
import { clock, micros, shortCount, size } from "../format";
import { useLoaded } from "../loading";
import { Card, Choices } from "../parts/basics";
import { Await, Empty } from "../parts/states";
import { changedAddress } from "../route";
import { color, colorOfNode, useTheme } from "../theme";

const HOUR_MS = 3_600_000;
const SPANS = new Map([
  ["5m", 300_000],
  ["15m", 900_000],
  ["1h", HOUR_MS],
]);
const HEIGHT = 132;

type Series = Exclude<keyof NodeSamples, "id" | "name" | "at_ms">;

interface Kind {
  series: Series;
  title: string;
  text: (value: number) => string;
  /** 0 means that nothing was measured. */
  hasGaps?: boolean;
  /** The top of the axis while all values are small. */
  topMin: number;
}

const KINDS: Kind[] = [
  { series: "requests_per_second", title: "Requests a second", text: shortCount, topMin: 10 },
  { series: "request_p99_us", title: "Latency, 99th percentile", text: micros, hasGaps: true, topMin: 1000 },
  { series: "lag_us", title: "Lag of replicas, by leader", text: micros, topMin: 1000 },
  { series: "memory_bytes", title: "Memory", text: size, topMin: 2 ** 20 },
  { series: "sync_p99_us", title: "Disk syncs, 99th percentile", text: micros, hasGaps: true, topMin: 1000 },
  { series: "disk_free_bytes", title: "Free disk", text: size, hasGaps: true, topMin: 2 ** 20 },
];

/** Samples by node and time. Those of a node that has died since stay. */
interface History {
  intervalMs: number;
  newestMs: number;
  nodes: Map<number, { name: string; samples: Map<number, Partial<Record<Series, number>>> }>;
}

async function loadHistory(signal: AbortSignal, before: History | undefined): Promise<History> {
  // The clocks of nodes differ, and a node may have missed some requests.
  const after_ms = before === undefined ? 0 : Math.max(0, before.newestMs - 60_000);
  const answer = await get<Samples>("/cluster/samples", { query: { after_ms }, signal });
  const nodes: History["nodes"] = new Map(before?.nodes);
  let newestMs = before?.newestMs ?? 0;
  for (const node of answer.nodes) {
    const samples = new Map(nodes.get(node.id)?.samples);
    node.at_ms.forEach((at, i) => {
      samples.set(at, Object.fromEntries(KINDS.map(({ series }) => [series, node[series][i]])));
      newestMs = Math.max(newestMs, at);
    });
    for (const at of samples.keys()) if (at < newestMs - HOUR_MS) samples.delete(at);
    nodes.set(node.id, { name: node.name, samples });
  }
  return { intervalMs: answer.interval_ms, newestMs, nodes };
}

/** The time of each point. A young cluster fills the width too. */
function timesOf(history: History, spanMs: number): number[] {
  const oldest = Math.min(...[...history.nodes.values()].map((node) => Math.min(...node.samples.keys())));
  const first = Math.max(history.newestMs - spanMs, Math.min(oldest, history.newestMs - 60_000));
  const length = Math.floor((history.newestMs - first) / history.intervalMs) + 1;
  return Array.from({ length }, (_, i) => first + i * history.intervalMs);
}

/** One node may have its sample a moment after another. */
const newest = (values: uPlot.AlignedData[1] | undefined): number | null | undefined =>
  values?.at(-1) ?? values?.at(-2);

function optionsOf(kind: Kind, history: History, width: number): uPlot.Options {
  const axis = { stroke: color("faint"), font: `11px ${color("sans")}`, ticks: { show: false } };
  const binarySteps = Array.from({ length: 50 }, (_, power) => 2 ** power);
  return {
    width,
    height: HEIGHT,
    ms: 1,
    padding: [10, 26, 0, 0],
    cursor: { y: false, drag: { x: false }, sync: { key: "plots" }, points: { size: 6 } },
    scales: { y: { range: (_, __, top: number | null) => [0, Math.max((top ?? 0) * 1.1, kind.topMin)] } },
    axes: [
      {
        ...axis,
        size: 24,
        gap: 8,
        space: 56,
        grid: { show: false },
        values: (_, times, __, ___, step) =>
          times.map((time) => new Date(time).toLocaleTimeString("sv").slice(0, step < 60_000 ? 8 : 5)),
      },
      {
        ...axis,
        size: 58,
        space: 22,
        grid: { stroke: color("line"), width: 1 },
        values: (_, values) => values.map(kind.text),
        ...(kind.text === size && { incrs: binarySteps }),
      },
    ],
    series: [
      { value: (_, time: number | null) => (time === null ? "" : clock(time)) },
      ...[...history.nodes].map(([id, node], place) => ({
        label: node.name,
        stroke: color(colorOfNode(id)),
        width: 1.6,
        points: { size: 3, fill: color(colorOfNode(id)), space: 12 },
        // Without a cursor, the legend has the newest values.
        value: (plot: uPlot, value: number | null, _: number, index: number | null) => {
          const shown = index === null ? newest(plot.data[place + 1]) : value;
          return typeof shown === "number" ? kind.text(shown) : "–";
        },
      })),
    ],
  };
}

function Plot({ kind, history, times }: { kind: Kind; history: History; times: number[] }): VNode {
  const holder = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(undefined);
  const theme = useTheme();
  const lines = [...history.nodes.keys()].join();
  useEffect(() => {
    const element = holder.current;
    if (element === null) return;
    const made = new uPlot(optionsOf(kind, history, element.clientWidth), [[]], element);
    const resizes = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height: HEIGHT }));
    resizes.observe(element);
    plot.current = made;
    return () => {
      resizes.disconnect();
      made.destroy();
    };
  }, [theme, lines]);
  useEffect(() => {
    const values = [...history.nodes.values()].map(({ samples }) =>
      times.map((time) => {
        const value = samples.get(time)?.[kind.series] ?? null;
        return kind.hasGaps && value === 0 ? null : value;
      }),
    );
    plot.current?.setData([times, ...values]);
  }, [theme, history, times.length]);
  return (
    <figure class="plot">
      <figcaption>{kind.title}</figcaption>
      <div ref={holder} />
    </figure>
  );
}

export function Plots({ span = "1h" }: { span: string | undefined }): VNode {
  const history = useLoaded(loadHistory, [], 5000);
  const spans = [...SPANS.keys()].map((name): [string, string] => [name, changedAddress({ span: name })]);
  return (
    <Card title="Measurements" tools={<Choices label="Time span" present={span} all={spans} />}>
      <Await data={history.value === undefined ? history : { ...history, error: undefined }}>
        {(value) => {
          if (value.newestMs === 0) return <Empty title="The first measurements come within ten seconds" />;
          const times = timesOf(value, SPANS.get(span) ?? HOUR_MS);
          return (
            <div class="plots">
              {KINDS.map((kind) => (
                <Plot kind={kind} history={value} times={times} />
              ))}
            </div>
          );
        }}
      </Await>
    </Card>
  );
}
