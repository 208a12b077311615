"""What the manual says, against the files and a running cluster."""

import json
import os
import re
import subprocess
import sys
import unittest
from functools import cache
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

import yaml
from jsonschema import Draft202012Validator
from openapi_spec_validator import validate
from referencing import Registry
from referencing.jsonschema import DRAFT202012

ROOT = Path(__file__).resolve().parents[2]
SPECS = {file.name: yaml.safe_load(file.read_text()) for file in ROOT.glob("docs/openapi/*")}
REGISTRY: Registry[Any] = Registry().with_resources((name, DRAFT202012.create_resource(it)) for name, it in SPECS.items())


def run(*words: object) -> str:
    return subprocess.check_output([str(word) for word in words], text=True, timeout=60).strip()


ADDRESSES = {role: run(os.environ["CLUSTER_CONTROL"], "start", role) for role in ("marathon", "batch")}
ADDRESSES["master"] = os.environ["MASTER"]


def meros(*words: str) -> str:
    return run("env", *(f"MEROS_{role.upper()}={address}" for role, address in ADDRESSES.items() if role != "agent"), os.environ["MEROS"], *words)


@cache
def help_of(verbs: tuple[str, ...]) -> str:
    return run(os.environ["MEROS"], *verbs, "--help")


def check(value: object, file: str, *keys: str) -> None:
    """Validates a value with the schema at `keys` in an OpenAPI file."""
    pointer = "/".join(quote(key.replace("/", "~1")) for key in keys)
    Draft202012Validator({"$ref": f"{file}#/{pointer}"}, registry=REGISTRY).validate(value)


def blocks(page: str, language: str) -> list[str]:
    return re.findall(rf"```{language}\n(.*?)```", (ROOT / "docs" / page).read_text(), re.DOTALL)


class Client:
    """Calls operations as their description says, and checks both bodies against it."""

    def __init__(self, role: str, **names: str) -> None:
        self.address, self.file, self.names = ADDRESSES[role], f"{role}.yaml", names
        validate(SPECS[self.file], base_uri=(ROOT / "docs/openapi" / self.file).as_uri())
        self.operations = {
            operation["operationId"]: (path, method, operation["responses"])
            for path, item in SPECS[self.file]["paths"].items()
            for method, operation in item.items()
            if method != "parameters"
        }
        self.unused = set(self.operations)

    def __call__(self, name: str, body: object = None, query: str = "force=true", refused: int = 0) -> Any:
        path, method, responses = self.operations[name]
        self.unused.discard(name)
        place, schema = (self.file, "paths", path, method), ("content", "application/json", "schema")
        accepted = next(iter(responses.get("200", {}).get("content", ["application/json"])))
        url = f"http://{self.address}{path.format(**self.names)}?{query}"
        request = Request(url, method=method.upper(), headers={"Accept": accepted, "Content-Type": "application/json"})
        if body is not None:
            check(body, *place, "requestBody", *schema)
            request.data = json.dumps(body).encode()
        try:
            response = urlopen(request, timeout=30)
        except HTTPError as error:
            assert error.code == refused, f"{name}: {error.code} {error.read()!r}"
            return None
        with response:
            assert not refused and str(response.status) in responses, f"{name}: {response.status}"
            content = responses[str(response.status)].get("content", {})
            assert not content or response.headers.get_content_type() in content, name
            if "application/json" not in content:
                return None
            answer = json.load(response)
        check(answer, *place, "responses", str(response.status), *schema)
        return answer

    def each(self, names: str, body: object = None) -> None:
        for name in names.split():
            self(name, body)

    def remaining_reads(self) -> None:
        self.each(" ".join(name for name in self.unused if self.operations[name][1] == "get"))


class Manual(unittest.TestCase):
    def test_links_lead_somewhere(self) -> None:
        for page in [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")]:
            for file, anchor in re.findall(r"\]\((?!http)([^)#]*)#?([^)]*)\)", page.read_text()):
                target = page.parent / file if file else page
                self.assertTrue(target.exists(), f"{page.name}: {file}")
                if anchor:
                    headings = re.findall(r"(?m)^#+ (.*)", target.read_text().lower())
                    self.assertIn(anchor, [re.sub(r"[^\w -]", "", it).replace(" ", "-") for it in headings], page.name)

    def test_commands_in_the_text_exist(self) -> None:
        for page in [ROOT / "README.md", *ROOT.glob("docs/**/*.md")]:
            for command in re.findall(r"`meros ([^`]+)`", page.read_text()):
                with self.subTest(f"{page.name}: meros {command}"):
                    verbs: tuple[str, ...] = ()
                    for word in command.split():
                        if not re.fullmatch(r"[a-z][a-z-]*", word) or verbs and "\nCommands:" not in help_of(verbs):
                            break
                        verbs += (word,)
                    for option in re.findall(r"(?<!\S)--?[a-z][a-z-]*", command.split(" -- ")[0]):
                        names = [option] if option.startswith("--") else [f"-{it}" for it in option[1:]]
                        for name in names:
                            self.assertIn(name, re.findall(r"--?[a-z][a-z-]*", help_of(verbs)))
                    self.assertIn("Usage:", help_of(verbs))

    def test_troubleshooting_quotes_messages_of_the_sources(self) -> None:
        folders = ("agent", "frameworks", "marathon", "master", "plugins", "proto", "src")
        files = [it for name in folders for it in (ROOT / name).rglob("*.rs") if "tests" not in str(it.relative_to(ROOT))]
        # Without comments, and with the lines of each string joined.
        sources = re.sub(r"(?m)^ *//.*|\\\n *", "", "".join(it.read_text() for it in files))
        symptoms = (ROOT / "docs/guides/troubleshooting.md").read_text().partition("\n## ")[2]
        messages = [it for cell in re.findall(r"(?m)^\| (`.*?) \|", symptoms) for it in re.findall("`(.+?)`", cell)]
        self.assertTrue(messages)
        self.assertEqual([it for it in messages if not re.search(re.escape(it).replace("…", ".+"), sources)], [])

    def test_every_field_of_an_app_is_described(self) -> None:
        fields = set(SPECS["marathon-definitions.yaml"]["App"]["properties"])
        self.assertEqual(fields - set(re.findall(r"`(\w+)`", (ROOT / "docs/reference/apps.md").read_text())), set())
        for block in blocks("reference/apps.md", "json") + blocks("reference/updates.md", "json"):
            check(json.loads(block), "marathon-definitions.yaml", "App")

    def test_the_example_schedulers_work(self) -> None:
        python = ROOT / "frameworks/examples/squares.py"
        programs = {"python": [sys.executable, str(python)], "rust": [str(Path(os.environ["MEROS"]).with_name("squares"))]}
        for program in programs.values():
            output = run(*program, ADDRESSES["master"])
            self.assertEqual(set(re.findall(r"square-(\d) TASK_FINISHED", output)), set("123"))
        self.assertIn("9", meros("logs", "square-3").split())

    def test_the_pool_is_short_and_shown_as_it_is(self) -> None:
        for language, file, lines_max in (("python", "pool.py", 30), ("rust", "src/bin/pool.rs", 60)):
            source = (ROOT / "frameworks/examples" / file).read_text()
            self.assertLessEqual(len(source.splitlines()), lines_max)
            self.assertIn(blocks("reference/frameworks.md", language)[0], source)

    def test_alerts_and_dashboard_use_existing_metrics(self) -> None:
        meros("app", "run", "--name", "measured", "--monitor", "0s", "--cmd", "sleep 600")
        self.addCleanup(meros, "app", "remove", "measured")
        Client("batch", job="measured")("putJob", json.loads((ROOT / "examples/job.json").read_text()) | {"id": "measured"})
        self.addCleanup(meros, "job", "remove", "measured")
        meros("job", "run", "measured")
        Client("master", kinds="backup-destinations", name="a")("putObject", {"spec": {"url": "/nonexistent", "credentials": {"password": "a"}}})
        meros("backup", "create", "a", "--cluster", "--to", "a", "--cron", "@yearly")
        served = urlopen(f"http://{ADDRESSES['master']}/metrics/cluster").read().decode()
        for file in ("alerts.yml", "dashboard.json"):
            used = set(re.findall(r"(?:meros|marathon)_\w+", (ROOT / "examples/monitoring" / file).read_text()))
            self.assertEqual(used - set(re.findall(r"(?m)^\w+", served)), set())

    def test_marathon_is_as_described(self) -> None:
        api = Client("marathon", app="g/app", group="g", pod="pod", kind="apps", namespace="unknown")
        app = {"id": "/g/app", "cmd": "sleep 600", "cpus": 0.1}
        container = {"name": "a", "resources": {"cpus": 0.1, "mem": 32}, "exec": {"command": {"shell": "sleep 600"}}}
        api.each("createGroup putGroup", {"id": "/g"})
        api("patchGroup", {"enforceRole": False})
        api.each("createPod putPod", {"id": "/pod", "containers": [container]})
        api.each("preview createApp putApp patchApp", app)
        api.each("putApps patchApps", [app])
        api("patchMembers", {"apps": [app], "pods": [{"id": "/pod", "containers": [container]}]})
        meros("app", "restart", "g/app", "--force")
        api.names["deployment"] = api("createApp", {**app, "id": "/big", "cpus": 99})["deployments"][0]["id"]
        for kind in ("App", "Group", "Pod"):
            versions = api(f"list{kind}Versions")
            api.names["version"] = (versions["versions"] if kind == "App" else versions)[0]
            api(f"get{kind}Version")
        api("previewRollback", query="to=1")
        api("rollBack", query="to=1")
        api("getSpace", refused=404)
        api("findRelocations", query="agent=a")
        api.remaining_reads()
        api.names.update(task=api("listAppTasks")["tasks"][0]["id"], instance=api("getPodStatus")["instances"][0]["id"])
        api.each("killTask killPodInstance killAppTasks restartApp rebalanceApp")
        api("adoptOrphan", {"instance": api.names["instance"], "agent": "none"}, refused=422)
        api("killTasks", {"ids": []})
        api("killPodInstances", [])
        api.each("deleteApp deletePod deleteGroup")
        api.names["app"] = "big"
        api("resetDelay")
        api("resumeDeployment", refused=409)
        api("cancelDeployment", query="")
        api("setLogLevel", {"logger": "ROOT", "level": "info"})
        self.assertEqual(api.unused, {"abdicate"})

    def test_the_batch_framework_is_as_described(self) -> None:
        api = Client("batch", job="report", task="unknown", namespace="unknown")
        api.each("preview putJob", json.loads((ROOT / "examples/job.json").read_text()) | {"overlap": "allow"})
        meros("job", "run", "report")
        api.names["run"] = api("listRuns")["runs"][0]["id"]
        api("getSpace", refused=404)
        api.remaining_reads()
        api("reportResult", {"statusCode": 0}, refused=404)
        api("killTask", refused=404)
        api("requeueRun", refused=409)
        api("signalRun", {"signal": "USR1"}, refused=422)
        api.each("retryRun stopRun suspendJob resumeJob")
        api("startRun", {"token": "a"})
        api("deleteJob")
        self.assertEqual(api.unused, set())

    def test_the_agent_is_as_described(self) -> None:
        ADDRESSES["agent"] = json.loads(meros("agents", "--json"))[0]["pid"].split("@")[1]
        api = Client("agent")
        meros("job", "run", "--", "true")
        state = json.load(urlopen(f"http://{ADDRESSES['agent']}/state"))
        executors = [it for one in state["frameworks"] + state["completed_frameworks"] for it in one["executors"] + one["completed_executors"]]
        api("followWrites", query=f"path={quote(executors[0]['directory'])}")
        api("followPulls", query="images=nginx")
        api("findDockerVolume", query="name=a")
        api("adoptDockerVolume", query="name=a&grant=a", refused=400)
        # It authenticates nobody.
        api("orderBackup", {}, refused=403)
        api("askForDigest", {"image": "nginx", "confined": True}, refused=403)
        for name in ("copyOut", "copyIn", "connect"):
            api(name, query=f"id={executors[0]['container']}.session&path=stdout&port=80", refused=403)
        for name in ("exportVolume", "importVolume"):
            api(name, query="id=volumes.session&name=a&grant=a", refused=403)
        for name in ("showInstallation", "sendPackage", "restartRole"):
            api(name, query="sha256=a&role=agent", refused=501)
        api("receiveVolume", query="namespace=a&name=a&copy=a", refused=401)
        api("readLayer", query="offset=0", refused=401)
        api.remaining_reads()
        self.assertEqual(api.unused, set())

    def test_the_master_is_as_described(self) -> None:
        api = Client("master", kinds="namespaces", name="shop")
        framework, agent = (json.loads(meros(kind, "--json"))[0]["id"] for kind in ("frameworks", "agents"))
        api("explainOffers", query=f"framework_id={framework}")
        api("labelAgent", {"agent_id": agent, "labels": {"a": "b", "c": None}})
        api("drainAgent", {"agent_id": "unknown", "deadline_seconds": 60}, refused=400)
        api("cancelDrain", {"agent_id": agent}, refused=409)
        api("setPriorityClass", {"name": "high", "priority": 10})
        api("listPriorityClasses")
        api("removePriorityClass", query="name=high")
        api("putObject", {"version": 0, "spec": {"description": "a"}})
        api.each("getObject listObjects removeObject")
        meros("volume", "create", "shop")
        api("moveVolume", {"step": "begin", "agent": agent, "keepSeconds": 0}, refused=409)
        api("moveVolume", {"step": "cancel", "id": "a"})
        api("orderVolumeCopy", {"step": "purge", "id": "a"}, refused=409)
        # No task is in a network.
        api("explainConnection", query="from=/a&to=/b&port=80", refused=404)
        api("testReceiver", query="name=missing", refused=404)
        api("runBackup", query="name=missing", refused=404)
        api("verifyBackup", query="name=missing", refused=404)
        api("listSnapshots", query="name=missing", refused=404)
        api("restoreVolume", {"volume": "shop"}, query="name=missing", refused=404)
        self.assertEqual(api("pruneBlobs", query="older_than=0s")["blobs"], 0)
        api("findDigest", query="image=Bad%20Name", refused=400)
        api("importBlob", {"digest": "md5:0", "agent": agent, "path": "/a"}, refused=400)
        api("whoami")
        self.assertTrue(api("canI", query="right=view_apps")["allowed"])
        api("backUp", query="format=2")
        # It is the only master, and has no certificate authority.
        for name, status in (("removeMaster", 409), ("promoteMaster", 409), ("transferLeadership", 0)):
            api(name, {"master": api("listMasters")["masters"][0]["id"]}, refused=status)
        api("finalizeUpgrade", {})
        api("getTokens", {}, refused=409)
        for name in ("renewAuthority", "shutOut", "getShutOut"):
            api(name, refused=409)
        # Only --access cluster has sessions.
        for name in ("beginSession", "endSession", "getSignInOptions"):
            api(name, refused=404)
        for name in ("beginCodeFlow", "beginDeviceFlow", "finishSignIn", "revokeSession"):
            api(name, {}, refused=404)
        api("enterSite", {"domain": "a.test", "state": "a"}, refused=404)
        api("listRequests", query="app=/none", refused=404)
        api("setRecoveryKey", {"public_key": "CQ" + "A" * 41})
        row = {"key": "a", "version": 0, "put": "aGk=", "leased": True}
        lease = api("commitRows", {"store": "described", "new_lease_ms": 60_000, "changes": [row]})["revision"]
        api("commitRows", {"store": "described", "changes": [row | {"leased": False}]}, refused=409)
        self.assertEqual(api("getRow", {"store": "described", "key": "a"})["rows"][0]["lease"], lease)
        api("watchRows", {"store": "described", "revision": lease})
        api.each("keepLeaseAlive endLease", {"store": "described", "lease": lease})
        self.assertEqual(api("listRows", {"store": "described"})["rows"], [])
        api.remaining_reads()
        self.assertEqual(api.unused, set())
