"""Runs the commands of the README and of all pages, each page on a host of its own: pages.py [PAGE...]."""

import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import page

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
PAGES_AT_ONCE = 4
# The README promises that root isn't needed.
USERS = {"README.md": ["root", "nobody"]}
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def unpack_images(archives: Path, registry: Path) -> None:
    """Makes each stand-in match all tags of its image."""
    for archive in archives.glob("*.tar"):
        with tarfile.open(archive) as files:
            folder = registry / archive.stem
            folder.mkdir(parents=True)
            for name in files.getnames():
                content = files.extractfile(name)
                assert content
                (folder / name).write_bytes(content.read())
        manifest = json.loads((folder / "manifest.json").read_text())
        (folder / "manifest.json").write_text(json.dumps([{**manifest[0], "RepoTags": []}]))


def run(file: Path, user: str, work: Path) -> bool:
    name = str(Path(file.resolve().parent.name, file.name))
    began, folder = time.monotonic(), Path(tempfile.mkdtemp(dir=work))
    folder.chmod(0o755)
    # Copies, because the user may not be able to read the repository.
    for part in ("examples", "frameworks/examples"):
        shutil.copytree(ROOT / part, folder / "home" / part)
    (folder / "home/target/debug").mkdir(parents=True)
    shutil.copytree(HERE, folder / "runner")
    shutil.copy(file, folder)
    variables = {
        "PATH": PATH,
        "LANG": "C.UTF-8",
        "BINARIES": str(Path(os.environ["MEROS"]).resolve().parent),
        "MEROS_DOCKER_REGISTRY": str(work / "registry"),
        "MEROS_TEST_OLD_CLIENTS": os.environ.get("MEROS_TEST_OLD_CLIENTS", ""),
        "MANUAL_DRAFT": os.environ.get("MANUAL_DRAFT", ""),
    }
    namespaces = ["unshare", "--net", "--uts", "--pid", "--mount-proc", "--fork", "--kill-child"]
    if page.hosts_of(page.read(file.read_text())):
        variables["PYTHONPATH"] = str(ROOT / "tests/production")
        line = [*namespaces, "python3", "-B", str(HERE / "several_hosts.py"), str(folder / file.name)]
    else:
        session = ["python3", "-B", str(folder / "runner/session.py"), str(folder / file.name)]
        line = [*namespaces, str(HERE / "host"), str(folder), user, *session]
    ended = subprocess.run(line, env=variables, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    result = "FAILED" if ended.returncode else "ok"
    print(f"{result:6} {time.monotonic() - began:3.0f} s  {name} as {user}\n{ended.stdout}{ended.stderr}", end="")
    sys.stdout.flush()
    return ended.returncode == 0


def main(names: list[str]) -> int:
    files = [Path(name) for name in names] or [ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md"))]
    runs, is_readable = [], True
    for file in files:
        try:
            if page.read(file.read_text()):
                runs += [(file, user) for user in USERS.get(file.name, ["root"])]
        except page.PageError as error:
            print(f"{file}:{error}")
            is_readable = False
    if os.geteuid() != 0:
        print("skipped: only root can give each page a host of its own")
        return int(not is_readable)
    images = os.environ.get("MEROS_TEST_IMAGES") or subprocess.check_output([ROOT / "tests/images/make"], text=True)
    os.umask(0o022)
    with tempfile.TemporaryDirectory(prefix="meros-manual-") as name, ThreadPoolExecutor(PAGES_AT_ONCE) as pool:
        work = Path(name)
        work.chmod(0o755)
        unpack_images(Path(images.strip()), work / "registry")
        results = list(pool.map(lambda it: run(it[0], it[1], work), runs))
    return int(not (is_readable and all(results)))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
