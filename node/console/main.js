// The start of the console: it finds out whether there is a session, and shows the login or the shell.

import { call, connection, Problem } from "./lib/api.js";
import { h, show } from "./lib/dom.js";
import { repeat } from "./lib/live.js";
import { current } from "./lib/router.js";
import { adopt, caller } from "./lib/session.js";
import { login, RETURN_KEY } from "./pages/login.js";
import { SAMPLES_KEY } from "./pages/overview.js";
import { shell } from "./shell.js";
import { closeDialogs, toasts } from "./ui/dialog.js";
import { notice } from "./ui/parts.js";
import { applyTheme } from "./ui/theme.js";

/** @import { Schema } from "./types.js" */

const RETRY_MILLISECONDS = 2000;

const root = h("div");
let screen = new AbortController();

/** Ends all that the present screen does, and returns the lifetime of the next. */
function nextScreen() {
  screen.abort();
  closeDialogs();
  connection.onexpired = connection.onoutcome = () => {};
  screen = new AbortController();
  return screen.signal;
}

/** Asks the node for the session until it answers. */
function begin() {
  const { page, query } = current();
  // A link's secret stays out of the history.
  if (page === "login" || !location.hash) history.replaceState(null, "", sessionStorage.getItem(RETURN_KEY) || "#/");
  sessionStorage.removeItem(RETURN_KEY);
  let { link, error } = page === "login" ? query : {};

  repeat(nextScreen(), RETRY_MILLISECONDS, async (signal) => {
    try {
      enter(await (link ? call("POST /session", { body: { link } }) : call("GET /session", { signal })), error);
    } catch (problem) {
      if (!(problem instanceof Problem)) throw problem;
      if (link && !problem.isPassing) [link, error] = [undefined, problem.message];
      if (link || !error)
        show(
          root,
          h(
            "main",
            { class: "login" },
            h("h1", {}, "Heronry"),
            notice("warn", "Waiting for the node", problem.message),
          ),
        );
      else enter(await call("GET /session", { signal }), error);
    }
  });
}

/**
 * @param {Schema<"ConsoleSession">} session
 * @param {string} [remark]
 */
function enter(session, remark) {
  const lifetime = nextScreen();
  addEventListener("hashchange", () => current().page === "login" && begin(), { signal: lifetime });
  if (!session.caller) {
    localStorage.removeItem(SAMPLES_KEY);
    return login(root, session.logins, remark, enter);
  }

  adopt(session.caller, session.csrf_token);
  let isLeaving = false;
  // During a logout other requests are refused first. A form shown then would be replaced while it is filled in.
  connection.onexpired = () => {
    if (isLeaving) return;
    enter({ ...session, caller: null }, "Your session has ended. Log in again to go on where you were.");
  };
  shell(root, lifetime, async () => {
    isLeaving = true;
    try {
      await call("DELETE /session");
    } catch (problem) {
      if (!(problem instanceof Problem && problem.status === 401)) throw problem;
    } finally {
      isLeaving = false;
    }
    enter({ ...session, caller: null });
  });

  // Another tab may have logged in meanwhile, which has replaced the cookie.
  const compare = async () => {
    const now = document.hidden ? undefined : await call("GET /session", { signal: lifetime }).catch(() => undefined);
    if (now?.caller?.name === caller.name) adopt(now.caller, now.csrf_token);
    else if (now?.caller) enter(now);
  };
  document.addEventListener("visibilitychange", compare, { signal: lifetime });
  addEventListener("focus", compare, { signal: lifetime });
}

applyTheme();
document.body.append(root, toasts);
begin();
