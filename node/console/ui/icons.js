// Icons, each one path on a grid of 24 by 24.

import { svg } from "../lib/dom.js";

const RING = "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18";

const PATHS = {
  overview: "M3 13h4l3-8 4 14 3-6h4",
  device: "M7 6h10l1 1v10l-1 1H7l-1-1V7zM10 10h4v4h-4zM10 3v3M14 3v3M10 18v3M14 18v3M3 10h3M3 14h3M18 10h3M18 14h3",
  question: `${RING}M9.5 9.5a2.5 2.5 0 1 1 3.8 2.1c-.8.5-1.3 1-1.3 1.9M12 16.8v.1`,
  topic: "M4 4h7v4H4zM13 10h7v4h-7zM13 17h7v4h-7zM7 8v11h6M7 12h6",
  stream: "M3 7h4M10 7h4M17 7h4M3 12h7M13 12h8M3 17h10M16 17h5",
  place: "M12 21c4-4 7-7.5 7-11a7 7 0 0 0-14 0c0 3.5 3 7 7 11M12 7.5a2.5 2.5 0 1 0 0 5 2.5 2.5 0 0 0 0-5",
  room: "M5 4h14l2 2v9l-2 2h-8l-4 4v-4H5l-2-2V6zM8 9h8M8 12.5h5",
  account: "M12 4a4 4 0 1 0 0 8 4 4 0 0 0 0-8M4.5 20.5c1-7 14-7 15 0",
  shield: "M12 3l8 3v6c0 4.5-3.5 7.5-8 9-4.5-1.5-8-4.5-8-9V6zM9 12l2.2 2.2L15 10",
  key: "M8 11a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9M11.3 12.2 20 3.5M17 6.5l3 3M14.3 9.2l2 2",
  ban: `${RING}M5.7 5.7l12.6 12.6`,
  cluster: "M9 3h6v6H9zM3 15h6v6H3zM15 15h6v6h-6zM10.5 9 7 15M13.5 9l3.5 6M9 18h6",
  domain: "M12 3l9 5-9 5-9-5zM3 12.5l9 5 9-5M3 16.5l9 5 9-5",
  globe: `${RING}M3 12h18M12 3c-5 5-5 13 0 18 5-5 5-13 0-18`,
  list: "M6 3h12l1 1v16l-1 1H6l-1-1V4zM9 8h6M9 12h6M9 16h3",
  contract: "M6 3h8l5 5v12l-1 1H6l-1-1V4zM14 3v5h5M8.5 14.5l2.2 2.2 4.8-4.7",
  search: "M10.5 4a6.5 6.5 0 1 0 0 13 6.5 6.5 0 0 0 0-13M15.5 15.5 20 20",
  good: `${RING}M8.3 12.3l2.5 2.5 5-5.3`,
  warn: "M12 3.5 22 20H2zM12 10v4.5M12 17.2v.1",
  bad: `${RING}M12 7.5V13M12 16.3v.1`,
  info: `${RING}M12 11v5.5M12 7.7v.1`,
  plus: "M12 5v14M5 12h14",
  minus: "M5 12h14",
  close: "M7 7l10 10M17 7 7 17",
  server: "M4 4h16v7H4zM4 13h16v7H4zM8 7.5h.1M8 16.5h.1",
  fit: "M4 9V4h5M15 4h5v5M20 15v5h-5M9 20H4v-5",
  send: "M21 3 3 10l7.5 3.5L14 21zM21 3 10.5 13.5",
  upload: "M12 15V4M7.5 8.5 12 4l4.5 4.5M4 15v5h16v-5",
  copy: "M9 9h11v11H9zM5 15H4V4h11v1",
  chevron: "M9 5l7 7-7 7",
  menu: "M4 7h16M4 12h16M4 17h16",
  theme: `${RING}M12 3v18M12 8l5.5-3M12 13l8.2-4.5M12 18l9-5`,
  leave: "M10 4H5v16h5M10 12h10M16 8l4 4-4 4",
};

/** @typedef {keyof typeof PATHS} IconName */

/** An icon that screen readers skip. @param {IconName} name */
export function icon(name) {
  return svg("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: PATHS[name] }));
}
