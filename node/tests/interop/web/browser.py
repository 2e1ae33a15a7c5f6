"""strophe.js, xmpp.js and stanza in Chromium: browser.mjs drives it, page.mjs runs in it."""

from pathlib import Path

from nodes import Bench, port, run, tool


def check_libraries_in_chromium(bench: Bench) -> None:
    bench.single("edge.origins=http://app.localhost:5398")
    ports = [str(port(0, listener)) for listener in ("edge.http", "edge.https")]
    driver = Path(__file__).with_suffix(".mjs")
    assert bench.spawn(["node", str(driver), tool("npm.sh"), bench.host, "5398", *ports]).wait() == 0


if __name__ == "__main__":
    run(globals())
