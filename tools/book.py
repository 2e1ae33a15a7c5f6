#!/usr/bin/env python3
"""The links of the manual.

`book.py check` names each link or anchor that leads nowhere, and each page that docs/SUMMARY.md lacks. It also keeps
the manual short, and the numbers of feature levels on one page. It needs no mdBook.
Without arguments this is a preprocessor of mdBook (book.toml): files outside docs/ that pages link to become chapters.
"""

import json
import posixpath
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path
from urllib.parse import unquote

ROOT = Path(__file__).resolve().parents[1]
SUMMARY = "docs/SUMMARY.md"
UPGRADING = "docs/operate/upgrading.md"
GENERATED = {f"docs/reference/{name}.md" for name in ("commands", "configuration", "extensions", "metrics")}
# Of all other pages, as `wc -w` counts them.
WORDS_MAX = 88_000
FENCED = r"^ *(?P<fence>`{3,})[^`\n]*\n(?s:.*?)^ *(?P=fence) *$"
# Code comes first, so that what looks like a link in it matches without a target.
LINK = re.compile(
    FENCED + r"|(?P<ticks>`+)(?:[^\n]|\n(?!\n))+?(?P=ticks)"
    r"""|(?P<before>\]\(|^\[[^]^\n]+\]: +|\b(?:src|srcset|href)=")(?P<target>[^\s)"]+)""",
    re.MULTILINE,
)
# A page as comments, messages and alerts name it.
MENTION = re.compile(r"(?<![\w-])docs/[\w/-]+\.md(?:#[\w-]+)?")


def resolve(page, target):
    """The path in the repository and the anchor that a link of a page means, or None for a URL."""
    if not target or re.match(r"[a-z][a-z0-9+.-]*:", target):
        return None
    path, _, anchor = unquote(target).partition("#")
    return (posixpath.normpath(posixpath.join(posixpath.dirname(page), path)) if path else page), anchor


def anchors(text):
    """The anchors that GitHub and mdBook give the headings of a page."""
    seen, found = Counter(), set()
    for heading in re.findall(r"^#{1,6} +(.*)", re.sub(FENCED, "", text, flags=re.MULTILINE), re.MULTILINE):
        slug = re.sub(r"[^\w -]", "", re.sub(r"\]\(.*?\)", "", heading).strip().lower()).replace(" ", "-")
        found.add(f"{slug}-{seen[slug]}" if seen[slug] else slug)
        seen[slug] += 1
    return found


def faults(files):
    """Yields a line for each fault. `files` has the text of each path in the repository."""
    paths = set(files) | {str(folder) for path in files for folder in Path(path).parents}
    pages = {path: anchors(text) for path, text in files.items() if path.endswith(".md")}
    listed = {SUMMARY}
    for file, text in files.items():
        if file in pages:
            links = [(found, found["target"], resolve(file, found["target"])) for found in LINK.finditer(text)]
        else:
            links = [(found, found[0], resolve("", found[0])) for found in MENTION.finditer(text)]
        for found, target, (path, anchor) in (link for link in links if link[2]):
            line = text.count("\n", 0, found.start()) + 1
            if path not in paths:
                yield f"{file}:{line}: {target}: there is no such file"
            elif anchor and path in pages and anchor not in pages[path]:
                yield f"{file}:{line}: {target}: the page has no such heading"
            if file == SUMMARY:
                listed.add(path)
    for page in sorted(pages.keys() - listed):
        if page.startswith("docs/"):
            yield f"{page}: the page is not in {SUMMARY}"
    written = {page: files[page] for page in sorted(pages.keys() - GENERATED) if page.startswith("docs/")}
    for page, text in written.items():
        if page != UPGRADING and re.search(r"feature\s+levels?(\]\(\S+\))?\s+\d", text, re.IGNORECASE):
            yield f"{page}: a feature level belongs in {UPGRADING}"
    if (words := sum(len(text.split()) for text in written.values())) > WORDS_MAX:
        yield f"docs: the manual has {words} words, and may have {WORDS_MAX}"


def check():
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", ":!vendor", ":!tools/test_book.py"]
    names = subprocess.check_output(listing, cwd=ROOT, text=True).split("\0")
    files = {name: (ROOT / name).read_text("utf-8", "replace") for name in names if (ROOT / name).is_file()}
    # The pages of others' code are not checked, but may be linked to.
    files |= {str(path.relative_to(ROOT)): "" for path in ROOT.glob("vendor/*/*")}
    sys.exit("\n".join(faults(files)) or None)


def chapter_path(path):
    """Where a file or folder of the repository is in the book. The search leaves `source/` out."""
    if path.startswith("docs/") and (ROOT / path).is_file():
        return path.removeprefix("docs/")
    return f"repository/{path}" if path.endswith(".md") else f"source/{path}.md"


def relink(page, text, wanted):
    """A page with links that work in the book. Paths that need a chapter for that are appended to `wanted`."""

    def replace(found):
        if not (link := resolve(page, found["target"])):
            return found[0]
        path, anchor = link
        # The sidebar stands for the summary, which is no chapter.
        path = "docs" if path == SUMMARY else path
        if (ROOT / path / "README.md").is_file():
            path = posixpath.normpath(f"{path}/README.md")
        if chapter_path(path).startswith(("repository/", "source/")) and path not in wanted:
            wanted.append(path)
        target = posixpath.relpath(chapter_path(path), posixpath.dirname(chapter_path(page)) or ".")
        return found["before"] + target + (f"#{anchor}" if anchor else "")

    return LINK.sub(replace, text)


def shown(path):
    """A file or folder of the repository as Markdown."""
    file = ROOT / path
    if file.is_dir():
        names = sorted(child.name for child in file.iterdir() if child.is_file())
        return f"# `{path}`\n\n" + "".join(f"- [`{name}`]({file.name}/{name})\n" for name in names)
    text = file.read_text("utf-8")
    return text if file.suffix == ".md" else f"# `{path}`\n\n`````{file.suffix[1:]}\n{text}\n`````\n"


def chapter(name, path, content, number, children=()):
    fields = {"name": name, "content": content, "number": number, "sub_items": list(children)}
    return {"Chapter": fields | {"path": path, "source_path": path, "parent_names": []}}


def chapters(items):
    for item in items:
        if isinstance(item, dict) and "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def preprocess(book):
    wanted, contents = [], {}
    for page in chapters(book["items"]):
        page["content"] = relink(f"docs/{page['path']}", page["content"], wanted)
    # The list grows by what these files link to.
    for path in wanted:
        contents[path] = relink(path, shown(path), wanted)
    paths = sorted(wanted, key=chapter_path)
    number = len(book["items"])
    files = [chapter(path, chapter_path(path), contents[path], [number, index]) for index, path in enumerate(paths, 1)]
    title = "Files of the repository"
    listing = f"# {title}\n\n" + "".join(f"- [`{path}`]({chapter_path(path)})\n" for path in paths)
    book["items"].append(chapter(title, "repository.md", listing, [number], files))
    return book


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["check"]:
            check()
        case ["supports", _]:
            pass
        case []:
            json.dump(preprocess(json.load(sys.stdin)[1]), sys.stdout)
        case _:
            sys.exit(__doc__)
