// One series over time, with dashed lines for requests and limits.
import { clockTime } from "../core/format.js";
import { token, useTheme } from "../core/theme.js";
import { html, stylesheet, useLayoutEffect, useRef, useState } from "../core/view.js";
import uPlot from "../vendor/uplot/uplot.js";

await stylesheet(new URL("../vendor/uplot/uplot.css", import.meta.url));

/**
 * @typedef {object} Props
 * @property {string} label
 * @property {number[]} times In seconds.
 * @property {(number | null)[]} values
 * @property {{value: number, tone: string}[]} marks
 * @property {(value: number) => string} format
 * @property {boolean} binary Puts the ticks at powers of two.
 * @property {string} colour A CSS variable.
 */

const MIN_SPAN_SECONDS = 15;
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, power) => 2 ** power);

/** @param {Props} props */
export function Chart(props) {
  const { label, times, values, marks, format } = props;
  const host = useRef(/** @type {HTMLElement | null} */ (null));
  const plot = useRef(/** @type {uPlot | null} */ (null));
  const [hovered, setHovered] = useState(-1);
  const look = [useTheme(), ...marks.map(({ tone }) => tone)].join();
  useLayoutEffect(() => {
    const element = host.current;
    if (!element) return undefined;
    const size = () => ({ width: element.clientWidth, height: element.clientHeight });
    // The data has one point before the first sample.
    const hooks = { setCursor: [(/** @type {uPlot} */ { cursor }) => setHovered((cursor.idx ?? 0) - 1)] };
    const created = new uPlot({ ...optionsOf(props), ...size(), hooks }, dataOf(props), element);
    const observer = new ResizeObserver(() => created.setSize(size()));
    observer.observe(element);
    plot.current = created;
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [look]);
  useLayoutEffect(() => plot.current?.setData(dataOf(props)), [values, marks]);
  const value = values[hovered];
  return html`<div class="object-chart" role="img" aria-label="${label}: ${format(values.at(-1) ?? 0)}">
    <div class="object-plot" ref=${host} />
    ${typeof value === "number" && html`<small class="object-reading">${clockTime(1000 * (times[hovered] ?? 0))} · ${format(value)}</small>`}
  </div>`;
}

/**
 * Prepends an empty point, so that the marks span a chart with few samples.
 * @param {Props} props
 * @returns {uPlot.AlignedData}
 */
function dataOf({ times, values, marks }) {
  const all = [Math.min((times[0] ?? 0) - 0.001, (times.at(-1) ?? 0) - MIN_SPAN_SECONDS), ...times];
  return [all, [null, ...values], ...marks.map(({ value }) => all.map(() => value))];
}

/**
 * @param {Props} props
 * @returns {Omit<uPlot.Options, "width" | "height">}
 */
function optionsOf({ marks, format, binary, colour }) {
  const stroke = token(colour);
  const axis = { stroke: token("--muted"), font: `11px ${token("--font")}`, ticks: { show: false } };
  return {
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, points: { show: false } },
    padding: [8, 24, 0, 0],
    scales: { y: { range: (_plot, _least, most) => [0, Math.max(1.15 * most, binary ? 1024 : 0.002)] } },
    axes: [
      {
        ...axis,
        size: 22,
        space: 90,
        grid: { show: false },
        values: (_, ticks) => ticks.map((tick) => clockTime(1000 * tick)),
      },
      {
        ...axis,
        size: 56,
        space: 24,
        grid: { stroke: token("--border"), width: 1 },
        values: (_, ticks) => ticks.map(format),
        ...(binary && { incrs: POWERS_OF_TWO }),
      },
    ],
    series: [
      {},
      { stroke, width: 2, fill: `${stroke}22`, points: { size: 5, fill: stroke } },
      ...marks.map(({ tone }) => ({ stroke: token(`--${tone}`), dash: [4, 4], points: { show: false } })),
    ],
  };
}
