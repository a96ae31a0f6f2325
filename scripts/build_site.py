#!/usr/bin/env python3
"""make docs: builds the manual into target/site with mdBook, and checks each local link and anchor of the result.

The site keeps the repository's layout, so that the same relative links work in both. docs/SUMMARY.md is its
navigation. Any other file that a page links to is copied along."""
import functools
import html
import os
import re
import shutil
import subprocess
import sys
import tempfile
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

ROOT = Path(__file__).resolve().parent.parent
SITE = (ROOT / "target/site").resolve()
LINK_TARGET = re.compile(r"(?<=\]\()[^)]+(?=\))")


class Page(HTMLParser):
    """The links and the anchors of a generated page."""

    def __init__(self, file: Path) -> None:
        super().__init__()
        self.links: set[str] = set()
        self.anchors: set[str] = set()
        self.feed(file.read_text(encoding="utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name in ("href", "src"):
                self.links.add(value)
            elif value and name == "id":
                self.anchors.add(value)


parsed = functools.cache(Page)


def navigation() -> str:
    """docs/SUMMARY.md with paths from the repository's root, and with the decision records below its last entry."""
    summary = (ROOT / "docs/SUMMARY.md").read_text(encoding="utf-8")
    summary = LINK_TARGET.sub(lambda target: os.path.normpath(f"docs/{target[0]}"), summary)

    for record in sorted(ROOT.glob("docs/adr/0*.md")):
        title = record.read_text(encoding="utf-8").splitlines()[0].removeprefix("# ")
        summary += f"  - [{title}]({record.relative_to(ROOT)})\n"
    return summary


def copy(path: Path, into: Path) -> None:
    (into / path).parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(ROOT / path, into / path)


def build(summary: str, chapters: list[Path]) -> None:
    with tempfile.TemporaryDirectory() as book:
        sources = Path(book, "src")
        for chapter in chapters:
            copy(chapter, sources)
        (sources / "SUMMARY.md").write_text(summary, encoding="utf-8")
        shutil.copy(ROOT / "docs/book.toml", book)

        subprocess.run(["mdbook", "build", book, "--dest-dir", SITE], check=True)


def attach(path: Path, chapters: list[Path]) -> None:
    """Adds a file or a directory of the repository to the site. A directory gets a list of its files."""
    if (ROOT / path).is_file():
        copy(path, SITE)
    if not (ROOT / path).is_dir() or (SITE / path / "index.html").exists():
        return

    # Only tracked files are listed, so that no local data is published.
    tracked = subprocess.check_output(["git", "ls-files", "-z", "--", path], cwd=ROOT, encoding="utf-8")
    title = html.escape(str(path))
    listing = f'<!doctype html><html lang="en"><meta charset="utf-8"><title>{title}</title><h1>{title}</h1><ul>'
    for file in map(Path, tracked.split("\0")[:-1]):
        copy(file, SITE)
        shown = file.with_suffix(".html") if file in chapters else file
        name = str(shown.relative_to(path))
        listing += f'<li><a href="{quote(name)}">{html.escape(name)}</a>'

    if tracked:
        (SITE / path / "index.html").write_text(listing + "</ul>", encoding="utf-8")


def local_links(chapter: Path) -> list[tuple[Path, str]]:
    """The target and the anchor of each link of a chapter that names no host."""
    page = SITE / chapter.with_suffix(".html")
    links = [link for link in map(urlsplit, sorted(parsed(page).links)) if not link.scheme and not link.netloc]
    return [((page.parent / (unquote(link.path) or page.name)).resolve(), unquote(link.fragment)) for link in links]


def problem(target: Path, anchor: str) -> str | None:
    if not target.is_relative_to(SITE):
        return "a link leaves the repository"
    if not target.exists():
        return f"{target.relative_to(SITE)} is missing; correct the link, or list the page in docs/SUMMARY.md"
    if anchor and target.suffix == ".html" and anchor not in parsed(target).anchors:
        return f"{target.relative_to(SITE)} has no anchor #{anchor}"
    return None


def main() -> None:
    summary = navigation()
    chapters = [Path(target) for target in LINK_TARGET.findall(summary)]
    if missing := [str(chapter) for chapter in chapters if not (ROOT / chapter).is_file()]:
        sys.exit(f"docs/SUMMARY.md lists pages that do not exist: {', '.join(missing)}")
    build(summary, chapters)

    problems = []
    for chapter in chapters:
        for target, anchor in local_links(chapter):
            if target.is_relative_to(SITE):
                attach(target.relative_to(SITE), chapters)
            if found := problem(target, anchor):
                problems.append(f"{chapter}: {found}")

    if problems:
        sys.exit("\n".join(problems))
    print(f"The {len(chapters)} pages have no broken link. Open target/site/index.html.")


if __name__ == "__main__":
    main()
