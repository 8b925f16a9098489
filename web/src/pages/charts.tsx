// SPDX-License-Identifier: LGPL-2.1-or-later
// The history of a host, a VM or a datastore.
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { useQuery } from "../api";
import { size } from "../format";
import { Card, Loaded, Select } from "../widgets";

interface History {
  start: number;
  end: number;
  step_s: number;
  samples: Record<string, number>[];
}
interface Plot {
  title: string;
  series: Record<string, string>;
  format: (value: number) => string;
  /** The axis reaches at least this. */
  top: number;
}

const HEIGHT = 150;
const rate = (bytes: number) => `${size(bytes)}/s`;
const round = (value: number) => Number(value.toPrecision(3));
export const plots = {
  cpu: { title: "CPU", series: { cpu_percent: "Use" }, format: (n) => `${round(n)}%`, top: 100 },
  memory: { title: "Memory", series: { used_bytes: "Used" }, format: size, top: 2 ** 20 },
  space: { title: "Space", series: { used_bytes: "Used" }, format: size, top: 2 ** 20 },
  disk: { title: "Disk throughput", series: { read_bytes: "Read", written_bytes: "Write" }, format: rate, top: 4096 },
  iops: { title: "Disk requests", series: { iops: "Requests" }, format: (n) => `${round(n)}/s`, top: 10 },
  latency: { title: "Disk latency", series: { latency_ms: "Mean" }, format: (n) => `${round(n)} ms`, top: 1 },
  network: { title: "Network", series: { received_bytes: "Received", sent_bytes: "Sent" }, format: rate, top: 4096 },
} satisfies Record<string, Plot>;

/** Steps without a sample are gaps. */
function dataOf({ start, end, step_s, samples }: History, plot: Plot): uPlot.AlignedData {
  const known = new Map(samples.map((sample) => [sample.time, sample]));
  const times = Array.from({ length: (end - start) / step_s }, (_, i) => start + (i + 1) * step_s);
  return [times, ...Object.keys(plot.series).map((name) => times.map((at) => known.get(at)?.[name] ?? null))];
}

/** Returns the points that have no neighbour, because no line shows those. */
function lonePoints(chart: uPlot, series: number): number[] {
  const values = chart.data[series];
  return [...values.keys()].filter((i) => values[i] != null && values[i - 1] == null && values[i + 1] == null);
}

function options(plot: Plot, target: HTMLElement): uPlot.Options {
  const colour = (name: string) => () => getComputedStyle(target).getPropertyValue(name);
  const axis = {
    stroke: colour("--muted"),
    grid: { stroke: colour("--line"), width: 1 },
    ticks: { show: false },
    font: "11px system-ui",
  };
  const binary = plot.format === size || plot.format === rate;
  return {
    width: target.clientWidth,
    height: HEIGHT,
    cursor: { y: false, drag: { x: false } },
    scales: { y: { range: (_chart, _min, max) => [0, Math.max((max ?? 0) * (max > plot.top ? 1.05 : 1), plot.top)] } },
    axes: [
      { ...axis, size: 34, space: 70 },
      {
        ...axis,
        size: 66,
        values: (_chart, ticks) => ticks.map(plot.format),
        ...(binary && { incrs: Array.from({ length: 50 }, (_, i) => 2 ** i) }),
      },
    ],
    series: [
      {
        label: "Time",
        value: (_chart, at) =>
          at ? new Date(at * 1000).toLocaleString([], { dateStyle: "short", timeStyle: "short" }) : "latest",
      },
      ...Object.values(plot.series).map((label, i): uPlot.Series => ({
        label,
        stroke: colour(i ? "--second" : "--accent"),
        width: 2,
        points: { show: false, filter: lonePoints },
        value: (chart, value, series, at) => {
          const shown = at === null ? [...chart.data[series]].reverse().find((known) => known != null) : value;
          return shown == null ? "–" : plot.format(shown);
        },
      })),
    ],
  };
}

function Chart({ history, plot }: { history: History; plot: Plot }) {
  const target = useRef<HTMLDivElement>(null);
  const known = history.samples.some((sample) => Object.keys(plot.series).some((name) => name in sample));
  useEffect(() => {
    if (!known) return;
    const chart = new uPlot(options(plot, target.current!), dataOf(history, plot), target.current!);
    const observer = new ResizeObserver(([{ contentRect }]) =>
      chart.setSize({ width: contentRect.width, height: HEIGHT }),
    );
    observer.observe(target.current!);
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [history.end, history.step_s, history.samples.length, plot.top, known]);
  return (
    <Card title={plot.title}>
      {known ? (
        <div key="chart" class="chart" ref={target} role="img" aria-label={`${plot.title} chart`} />
      ) : (
        <p class="empty">No data for this period.</p>
      )}
    </Card>
  );
}

export function Charts({ of, shown }: { of: object; shown: Plot[] }) {
  const [range, setRange] = useState("hour");
  const query = useQuery<History>("history", { ...of, range }, range === "hour" ? 20_000 : 300_000);
  return (
    <>
      <div class="heading">
        <h2>Load</h2>
        <div class="actions">
          <Select
            label="Period"
            value={range}
            change={setRange}
            options={["hour", "day", "week", "month", "year"].map((name) => [name, `Last ${name}`])}
          />
        </div>
      </div>
      <Loaded query={query}>
        {(history) => (
          <div class="columns">
            {shown.map((plot) => (
              <Chart history={history} plot={plot} />
            ))}
          </div>
        )}
      </Loaded>
    </>
  );
}
