"""The manual as a site. MEROS_TEST_MDBOOK names the program mdbook if it isn't in PATH."""

import os
import re
import shutil
import subprocess
import tempfile
import unittest
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

DOCS = Path(__file__).resolve().parents[2] / "docs"
MDBOOK = os.environ.get("MEROS_TEST_MDBOOK") or shutil.which("mdbook") or ""


class Html(HTMLParser):
    def __init__(self, file: Path) -> None:
        super().__init__()
        self.anchors = {""}
        self.links: list[str] = []
        self.feed(file.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.anchors |= {value for name, value in attrs if value and name == "id"}
        self.links += [value for name, value in attrs if value and name in ("href", "src") and tag != "base"]


def broken_links(site: Path) -> list[str]:
    pages, broken = {file: Html(file) for file in site.rglob("*.html")}, []
    for file, html in pages.items():
        for link in (it for it in map(urlsplit, html.links) if not it.scheme):
            target = (file.parent / unquote(link.path)).resolve() if link.path else file
            lacks_anchor = target in pages and unquote(link.fragment) not in pages[target].anchors
            if not target.is_file() or not target.is_relative_to(site) or lacks_anchor:
                broken.append(f"{file.name}: {link.geturl()}")
    return broken


class Site(unittest.TestCase):
    def test_the_contents_have_every_page_once(self) -> None:
        listed = re.findall(r"\]\((.+)\)", (DOCS / "SUMMARY.md").read_text())
        self.assertCountEqual([*listed, "SUMMARY.md"], [str(it.relative_to(DOCS)) for it in DOCS.rglob("*.md")])

    @unittest.skipUnless(MDBOOK, "needs mdbook")
    def test_it_builds_with_working_links_and_a_search_index(self) -> None:
        site = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        built = subprocess.run([MDBOOK, "build", DOCS, "--dest-dir", site], capture_output=True, text=True, check=False)
        self.assertEqual(built.returncode, 0, built.stderr)
        self.assertNotRegex(built.stderr, "WARN|ERROR")
        self.assertEqual(broken_links(site), [])
        indexed = set(re.findall(r'"([\w/-]+)\.html#', next(site.glob("searchindex*.js")).read_text()))
        pages = {str(it.relative_to(DOCS).with_suffix("")) for it in DOCS.rglob("*.md")}
        self.assertEqual(pages - indexed, {"SUMMARY"})

    def test_broken_links_are_found(self) -> None:
        site = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        (site / "a.html").write_text('<a id="top" href="#top"></a><a href="a.html#end"></a><img src="b.svg">')
        self.assertEqual(broken_links(site), ["a.html: a.html#end", "a.html: b.svg"])
