// A plot of values over time.

import { h, svg, update } from "../lib/dom.js";
import { clock, day } from "../lib/format.js";

/**
 * Milliseconds since 1970, and `null` for a gap. A value that stands for several has their extremes.
 * @typedef {[time: number, value: number | null, least?: number, greatest?: number]} Point
 */
/** @typedef {{ name: string, points: Point[] }} Series */

const MARGIN = { top: 8, right: 6, bottom: 22, left: 54 };
const COLOURS = 6;

/** A plot of more milliseconds names days. */
const CLOCK_SPAN_MAX = 43_200_000;

/**
 * A round distance between the lines of an axis: 1, 2 or 5 times a power of ten, and at least `least`.
 * @param {number} least
 */
export function roundStep(least) {
  const power = 10 ** Math.floor(Math.log10(least));
  return power * ([1, 2, 5].find((factor) => factor * power >= least) ?? 10);
}

/**
 * A plot whose legend has the latest values, or those below the pointer.
 * @param {AbortSignal} lifetime
 * @param {string} label
 * @param {(value: number) => string} format
 * @param {{ fromZero?: boolean, leastRange?: number, nothing?: string }} [options] `leastRange` keeps an axis of counts
 *   from showing fractions; `nothing` is the legend without series.
 */
export function plot(lifetime, label, format, { fromZero = true, leastRange = 0, nothing = "Nothing yet" } = {}) {
  const picture = svg("svg", { role: "img", "aria-label": `Plot of ${label}` });
  const legend = h("figcaption", { class: "legend" });
  /** @type {Series[]} */
  let series = [];
  let [start, end] = [Date.now() - 60_000, Date.now()];
  /** @type {number | undefined} */
  let pointer;

  function draw() {
    const { width, height } = picture.getBoundingClientRect();
    if (width === 0) return;
    const [left, right, top, bottom] = [MARGIN.left, width - MARGIN.right, MARGIN.top, height - MARGIN.bottom];
    const values = series.flatMap(({ points }) => points.flatMap(([, ...all]) => all.flatMap((it) => it ?? [])));
    const moment = end - start > CLOCK_SPAN_MAX ? day : clock;
    const ticks = axis(fromZero || values.length === 0 ? [0, ...values] : values, leastRange);
    const [low, high] = [ticks[0], ticks[ticks.length - 1]];
    const x = (/** @type {number} */ time) => left + ((time - start) / (end - start)) * (right - left);
    const y = (/** @type {number} */ value) => bottom - ((value - low) / (high - low)) * (bottom - top);
    const aim = pointer === undefined ? end : start + ((pointer - left) / (right - left)) * (end - start);
    const marked = series.map(({ points }) =>
      nearest(fromZero ? points : points.filter(([, value]) => value !== null), aim),
    );
    const cursor = pointer !== undefined && marked.find(Boolean);

    const lines = ticks.map((tick) => [
      svg("line", { class: "rule", x1: left, x2: right, y1: y(tick), y2: y(tick) }),
      svg("text", { x: left - 8, y: y(tick) + 4, "text-anchor": "end" }, format(tick)),
    ]);
    const times = ["start", "middle", "end"].map((anchor, index) => {
      if (anchor === "middle" && moment === day && width < 400) return false;
      const time = start + ((end - start) * index) / 2;
      return svg("text", { x: x(time), y: height - 4, "text-anchor": anchor }, moment(time));
    });
    const curves = series.map(({ points }, index) => {
      const runs = unbroken(points);
      /** @type {(run: number[][], part: number) => string[]} */
      const along = (run, part) => run.map((point) => `${x(point[0]).toFixed(1)},${y(point[part]).toFixed(1)}`);
      /** @type {(kind: string, path: (run: number[][]) => string) => SVGElement} */
      const shape = (kind, path) => svg("path", { class: kind, d: runs.map(path).join("") });
      const mark = marked[index];
      return svg(
        "g",
        { class: `series-${index % COLOURS}` },
        fromZero &&
          index === 0 &&
          shape("area", (run) => `M${x(run[0][0])},${bottom}L${along(run, 1).join(" ")}V${bottom}z`),
        !fromZero && shape("band", (run) => `M${[...along(run, 2), ...along(run, 3).reverse()].join(" ")}z`),
        shape("curve", (run) => `M${along(run, 1).join(" ")}`),
        shape("curve lone", (run) => (run.length === 1 ? `M${along(run, 1)}h0` : "")),
        mark && mark[1] !== null && svg("circle", { class: "point", cx: x(mark[0]), cy: y(mark[1]), r: 3.5 }),
      );
    });
    update(
      picture,
      lines,
      times,
      curves.reverse(),
      cursor && svg("line", { class: "cursor", x1: x(cursor[0]), x2: x(cursor[0]), y1: top, y2: bottom }),
    );

    const entries = series.map(({ name }, index) => {
      const value = marked[index]?.[1];
      return h(
        "span",
        {},
        h("span", { class: `swatch series-${index % COLOURS}` }),
        name,
        " ",
        h("strong", {}, value == null ? "–" : format(value)),
      );
    });
    update(legend, entries.length ? entries : nothing, cursor && h("span", {}, `at ${moment(cursor[0])}`));
  }

  picture.onpointermove = picture.onpointerleave = (event) => {
    pointer = event.type === "pointermove" ? event.clientX - picture.getBoundingClientRect().left : undefined;
    draw();
  };
  const sizes = new ResizeObserver(draw);
  sizes.observe(picture);
  lifetime.addEventListener("abort", () => sizes.disconnect());

  return {
    element: h("figure", { class: "plot" }, picture, legend),
    /**
     * Shows these series between two times.
     * @param {Series[]} all
     * @param {number} from
     * @param {number} to
     */
    show(all, from, to) {
      series = all.map(({ name, points }) => ({ name, points: points.filter(([time]) => time >= from) }));
      [start, end] = [from, to];
      draw();
    },
  };
}

/**
 * Round values, in even steps, that enclose all of `values`.
 * @param {number[]} values
 * @param {number} leastRange
 */
function axis(values, leastRange) {
  const [low, high] = [Math.min(...values), Math.max(...values)];
  const range = Math.max(high - low, leastRange, Math.abs(high) * 1e-6) || 1;
  const step = roundStep(range / 4);
  const first = Math.floor(low / step);
  const last = Math.max(first + 1, Math.ceil((low + range) / step - 1e-9));
  return Array.from({ length: last - first + 1 }, (_, index) => (first + index) * step);
}

/**
 * @param {Point[]} points
 * @param {number} time
 */
function nearest(points, time) {
  /** @type {Point | undefined} */
  let best;
  for (const point of points) if (!best || Math.abs(point[0] - time) <= Math.abs(best[0] - time)) best = point;
  return best;
}

/**
 * The points, with a gap in each silence of more than three usual intervals and a second, as the broker has it in series.
 * @param {Point[]} points
 * @returns {Point[]}
 */
export function withGaps(points) {
  const intervals = points.slice(1).map(([time], index) => time - points[index][0]);
  const usual = intervals.length < 3 ? 0 : intervals.toSorted((one, other) => one - other)[(intervals.length - 1) >> 1];
  return points.flatMap((point, index) =>
    intervals[index - 1] > Math.max(3 * usual, 1000) ? [[point[0] - 1, null], point] : [point],
  );
}

/** The runs of points between gaps. @param {Point[]} points */
function unbroken(points) {
  /** @type {number[][][]} */
  const runs = [[]];
  for (const [time, value, least, greatest] of points) {
    if (value === null) runs.push([]);
    else runs[runs.length - 1].push([time, value, least ?? value, greatest ?? value]);
  }
  return runs.filter((run) => run.length > 0);
}
