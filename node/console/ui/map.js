// A plain map: places on a grid of degrees, with the outlines of countries. It has no tiles, which would come from elsewhere.

import { h, svg, update } from "../lib/dom.js";
import { iconButton } from "./parts.js";
import { roundStep } from "./plot.js";

/** @typedef {{ name: string, latitude: number, longitude: number, href: string }} Place */

const METRES_PER_DEGREE = 111_320;

/** Degrees of latitude for each pixel: from about a decimetre to the whole world. */
const [FINEST, COARSEST] = [1e-6, 1.2];

/** The outlines are good to some 20 km. At a finer scale than this they would mislead, and are shown in an inset. */
const OUTLINES_FINEST = 0.008;

/** The inset's width and height, and its degrees for each pixel. */
const INSET = [150, 110, 0.14];

/** The path of the outlines, which is loaded for the first map that has places. @type {Promise<string> | undefined} */
let world;

/** With more places, their names would cover each other. */
const LABELS_MAX = 20;

/** The pixels by which an arrow key moves the map. @type {Record<string, [number, number]>} */
const ARROWS = { ArrowLeft: [60, 0], ArrowRight: [-60, 0], ArrowUp: [0, 60], ArrowDown: [0, -60] };

/**
 * A map that shows all its places until it is moved: by dragging, by the arrow keys, or by its buttons.
 * @param {AbortSignal} lifetime
 */
export function map(lifetime) {
  const picture = svg("svg", { role: "img", tabindex: 0 });
  /** @type {Place[]} */
  let places = [];
  /** @type {ReturnType<typeof enclosing> | undefined} */
  let chosen;
  let outlines = "";

  function frame() {
    const { width, height } = picture.getBoundingClientRect();
    return chosen ?? enclosing(places, width, height);
  }

  function draw() {
    const { width, height } = picture.getBoundingClientRect();
    if (width === 0 || places.length === 0) return;
    const { latitude, longitude, degrees, stretch } = frame();
    const x = (/** @type {number} */ east) => width / 2 + (east - longitude) / (degrees * stretch);
    const y = (/** @type {number} */ north) => height / 2 - (north - latitude) / degrees;
    const meridians = grid(longitude, degrees * stretch, width, 180, "EW").map(([east, label]) => [
      svg("line", { class: "rule", x1: x(east), x2: x(east), y2: height }),
      svg("text", { x: x(east) + 5, y: height - 7 }, label),
    ]);
    const parallels = grid(latitude, degrees, height, 90, "NS").map(([north, label]) => [
      svg("line", { class: "rule", y1: y(north), y2: y(north), x2: width }),
      y(north) > 48 && y(north) < height - 24 && svg("text", { x: 7, y: y(north) - 5 }, label),
    ]);
    const metres = roundStep(degrees * METRES_PER_DEGREE * 50);
    const length = metres / METRES_PER_DEGREE / degrees;
    const dots = places.map((place) =>
      svg(
        "circle",
        {
          class: "place",
          cx: x(place.longitude),
          cy: y(place.latitude),
          r: 6,
          onclick: () => (location.hash = place.href),
        },
        svg("title", {}, place.name),
      ),
    );
    const labels =
      places.length <= LABELS_MAX &&
      places.map((place) =>
        svg("text", { class: "label", x: x(place.longitude) + 10, y: y(place.latitude) + 4 }, place.name),
      );
    /** @type {(width: number, height: number, degrees: number) => SVGElement} */
    const land = (width, height, degrees) =>
      svg("path", {
        class: "land",
        d: outlines,
        transform: `translate(${width / 2} ${height / 2}) scale(${0.1 / degrees / stretch} ${0.1 / degrees}) translate(${-10 * longitude} ${10 * latitude})`,
      });
    const [across, down, coarse] = INSET;
    const inset =
      degrees < OUTLINES_FINEST &&
      svg(
        "svg",
        { x: width - across - 10, y: height - down - 26, width: across, height: down },
        svg("rect", { class: "sea", width: across, height: down }),
        land(across, down, coarse),
        svg("rect", { class: "scale", width: across, height: down }),
        svg("circle", { class: "here", cx: across / 2, cy: down / 2, r: 4 }),
      );
    update(
      picture,
      !inset && [svg("rect", { class: "sea", width, height }), land(width, height, degrees)],
      meridians,
      parallels,
      inset,
      labels,
      dots,
      svg("path", { class: "scale", d: `M12 16v5h${length}v-5` }),
      svg("text", { x: length + 18, y: 22 }, metres < 1000 ? `${metres} m` : `${metres / 1000} km`),
    );
  }

  /**
   * @param {number} right Pixels.
   * @param {number} down Pixels.
   */
  function move(right, down, zoom = 1) {
    const { latitude, longitude, degrees, stretch } = frame();
    const zoomed = Math.min(COARSEST, Math.max(FINEST, degrees / zoom));
    chosen = {
      latitude: latitude + down * degrees,
      longitude: longitude - right * degrees * stretch,
      degrees: zoomed,
      stretch,
    };
    draw();
  }

  function showAll() {
    chosen = undefined;
    draw();
  }

  picture.onpointermove = (event) => event.buttons === 1 && move(event.movementX, event.movementY);
  picture.onkeydown = (event) => {
    if (!(event.key in ARROWS)) return;
    event.preventDefault();
    move(...ARROWS[event.key]);
  };
  const sizes = new ResizeObserver(draw);
  sizes.observe(picture);
  lifetime.addEventListener("abort", () => sizes.disconnect());

  const buttons = [
    iconButton("plus", "Zoom in", () => move(0, 0, 2), ""),
    iconButton("minus", "Zoom out", () => move(0, 0, 0.5), ""),
    iconButton("fit", "Show all", showAll, ""),
  ];
  return {
    element: h("div", { class: "map" }, picture, h("div", { class: "row" }, buttons)),
    /** @param {Place[]} all */
    show(all) {
      places = all;
      picture.ariaLabel = `Map of ${all.length} positions`;
      draw();
      if (outlines || all.length === 0) return;
      world ??= fetch("console/world.svg").then(async (answer) => / d="([^"]*)/.exec(await answer.text())?.[1] ?? "");
      world.then(
        (path) => {
          outlines = path;
          draw();
        },
        () => (world = undefined),
      );
    },
  };
}

/**
 * The centre and scale at which all places are seen. `stretch` keeps shapes true at that latitude.
 * @param {Place[]} places
 * @param {number} width
 * @param {number} height
 */
function enclosing(places, width, height) {
  const [norths, easts] = [places.map((place) => place.latitude), places.map((place) => place.longitude)];
  const [south, north, west, east] = [Math.min(...norths), Math.max(...norths), Math.min(...easts), Math.max(...easts)];
  const latitude = (south + north) / 2;
  const stretch = 1 / Math.max(0.2, Math.cos((latitude * Math.PI) / 180));
  const degrees = 1.3 * Math.max((north - south) / height, (east - west) / stretch / width, 20 * FINEST);
  return { latitude, longitude: (west + east) / 2, degrees, stretch };
}

/**
 * The lines of the grid along one axis, with their labels.
 * @param {number} centre
 * @param {number} degrees For each pixel.
 * @param {number} pixels
 * @param {number} bound The greatest degree that exists.
 * @param {string} letters For positive and for negative degrees.
 * @returns {[number, string][]}
 */
function grid(centre, degrees, pixels, bound, letters) {
  const step = roundStep(degrees * 80);
  const first = Math.ceil((centre - (degrees * pixels) / 2) / step);
  const digits = Math.max(0, -Math.floor(Math.log10(step)));
  return Array.from({ length: Math.ceil((degrees * pixels) / step) }, (_, index) => (first + index) * step)
    .filter((value) => Math.abs(value) <= bound)
    .map((value) => [value, `${Math.abs(value).toFixed(digits)}° ${letters[value < 0 ? 1 : 0]}`]);
}
