"""A preprocessor of mdBook that adds a page for each file of the repository that the manual links to.

So the same relative links work in a checkout and on the site. It also removes the comments that are for tests/manual.
"""

import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]

DOCS = Path(__file__).resolve().parents[1]
ROOT = DOCS.parent
LINK = re.compile(r"(?<=\]\()(?!\w+:)[^)#\s]+")
COMMENT = re.compile(r"^<!--.*?-->$", re.MULTILINE | re.DOTALL)


def chapters(items: list[Json | str]) -> Iterator[Json]:
    for item in items:
        if isinstance(item, dict) and "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def is_in_manual(file: Path) -> bool:
    return file.is_relative_to(DOCS / "images") or (file.is_relative_to(DOCS) and file.suffix == ".md")


def path_on_site(file: Path) -> Path:
    if is_in_manual(file):
        return file.relative_to(DOCS)
    return Path("repository", re.sub(r"\W", "-", str(file.relative_to(ROOT))).lower() + ".md")


def markdown_of(file: Path) -> str:
    title = f"# {file.relative_to(ROOT)}\n\n"
    if file.is_dir():
        return title + "".join(f"- [{it.name}]({file.name}/{it.name})\n" for it in sorted(file.iterdir()))
    text = file.read_text(encoding="utf-8")
    return text if file.suffix == ".md" else f"{title}`````{file.suffix[1:]}\n{text}`````\n"


def relink(file: Path, text: str, linked: list[Path]) -> str:
    """Points the links of a page at the site, and adds the files that need a page to `linked`."""

    def replace(link: re.Match[str]) -> str:
        target = (file.parent / link[0]).resolve(strict=True)
        if not is_in_manual(target) and target not in linked:
            linked.append(target)
        return os.path.relpath(path_on_site(target), path_on_site(file).parent)

    return LINK.sub(replace, COMMENT.sub("", text)) if file.is_dir() or file.suffix == ".md" else text


def new_chapter(name: str, content: str, path: str, number: list[int], children: list[Json]) -> Json:
    place: Json = {"path": path, "source_path": path, "number": number, "parent_names": []}
    return {"Chapter": {"name": name, "content": content, "sub_items": children, **place}}


def add_linked_files(book: Json) -> None:
    linked: list[Path] = []
    for chapter in chapters(book["items"]):
        chapter["content"] = relink(DOCS / chapter["source_path"], chapter["content"], linked)
    # The list grows during this loop, since these pages have links too.
    contents = {file: relink(file, markdown_of(file), linked) for file in linked}
    title, number = "Files in the repository", len(book["items"])
    index, children = f"# {title}\n\n", []
    for at, file in enumerate(sorted(linked), 1):
        index += f"- [{file.relative_to(ROOT)}]({path_on_site(file).name})\n"
        children.append(new_chapter(file.name, contents[file], str(path_on_site(file)), [number, at], []))
    book["items"].append(new_chapter(title, index, "repository/index.md", [number], children))


def main() -> None:
    # With arguments, mdBook only asks whether a renderer is supported.
    if len(sys.argv) == 1:
        _, book = json.load(sys.stdin.buffer)
        add_linked_files(book)
        json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
