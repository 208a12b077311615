"""A team's apps and objects in files: `apply`, `diff` and `export`, with a member's token on two hosts."""

from __future__ import annotations

import re

from cluster import MEROS, ROOT, SETUP, wait_until_ready
from hosts import shell
from test_hosts import OPTIONS, WithDatabase
from test_setup import eventually, meros, tasks

TEAM = """
kind: domain
name: shop.test
spec: {namespace: shop}
---
kind: namespace
name: shop
spec: {quota: {cpus: 4, mem: 4g}, ports: [8000-8099, 9000], defaultTask: {cpus: 0.1, mem: 64m}}
"""
WEB = """
id: web
constraints: [[hostname, IS, 10.0.0.1]]
container:
  docker: {image: busybox}
  portMappings: [{containerPort: 80}]
routes: [{domains: [www.shop.test]}]
cmd: mkdir /www; echo $PAGE $RELEASE >/www/index.html; exec httpd -f -h /www
env: {PAGE: {secret: page}, RELEASE: one}
secrets: {page: {source: page}}
taskKillGracePeriodSeconds: 0
"""
DATABASE = """
id: db
constraints: [[hostname, IS, 10.0.0.2]]
container:
  docker: {image: redis}
  volumes: [{containerPath: /data, mode: RW, external: {provider: meros, name: data}}]
---
{kind: volume, name: data, spec: {size: 100m, mode: single-writer}}
---
id: fill
task:
  docker: {image: redis}
  constraints: [[hostname, IS, 10.0.0.1]]
  cmd: redis-cli -h db set order bicycle && redis-cli -h db save
---
{id: later, after: {jobs: [fill]}, task: {docker: {image: busybox}, cmd: date}}
"""
OBJECTS = """
- {kind: secret, name: page, spec: {text: planted}}
- {kind: config, name: motd, spec: {text: "one\\ntwo\\n"}}
- {kind: network-rule, name: sql, spec: {from: {apps: [/shop/web]}, to: {networks: [back]}, ports: [5432]}}
- {kind: network, name: back, spec: {internal: true}}
"""
PROJECT = "services:\n  site: {image: nginx, ports: ['8001:80'], restart: always}\n"


class Files(WithDatabase):
    def test_a_member_keeps_a_namespace_in_files(self):
        with self.logs_on_failure():
            self.set_up_team()
            self.refuse_mistakes()
            self.create()
            self.change_a_secret_with_its_app()
            self.export()
            self.keep_namespaces_apart()
            self.rename_and_try_a_canary()
            self.correct_mistakes()
            self.prune()
            self.follow_the_readme()
            self.run_a_command_of_a_stopped_project()

    def set_up_team(self):
        token, _ = self.init(self.one)
        self.two.enable(SETUP, f"{MEROS} join {token} {OPTIONS}")
        wait_until_ready(self.two)
        self.folder = self.lan.folder / "git"
        meros(self.one, f"apply -f {self.write('../team.yaml', TEAM)}")
        token = meros(self.one, "token create ci -n shop --policy deployer").strip()
        login = re.search("meros (login .*)", self.one.log(SETUP))[1]
        self.three.run(f"echo {token} | {MEROS} {login}")
        files = {"a.yaml": WEB, "data/db.yaml": DATABASE, "z.yaml": OBJECTS, "blog/compose.yaml": PROJECT, "blog/package.json": "{}"}
        for name, text in files.items():
            self.write(name, text)
        self.files = f"-R -f {self.folder} --strict --set prod"

    def write(self, name, text):
        file = (self.folder / name).resolve()
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def apply(self, options=""):
        return meros(self.three, f"apply {self.files} --monitor 0s --timeout 2m {options}")

    def diff(self, options=""):
        return meros(self.three, f"diff {self.files} {options} 2>&1 || echo code $?")

    def page(self):
        return shell("curl -sf --resolve www.shop.test:80:10.0.0.1 http://www.shop.test").strip()

    def refuse_mistakes(self):
        for text, why in (
            ("id: x\ninstance: 3\ncontainer: {docker: {image: nginx}}", "--strict"),
            ("{name: x, image: nginx, replicas: 2}", "--strict"),
            ("kind: netwerk\nname: x", r"bad.yaml:1:1: .*'network'"),
            ("kind: network\nname: x\nspec: {intern: true}", "bad.yaml:3:1: .*intern"),
            ("kind: network\nname: back", "is defined in"),
            ("kind: secret\nname: x", "meros secret create x"),
            ("{kind: network-rule, name: x, spec: {from: {apps: [web]}, to: {networks: [back]}}}", "--strict"),
            ("id: x\ncmd: sleep 1", "image"),
        ):
            bad = self.write("bad.yaml", text)
            self.assert_refused(self.three, f"apply {self.files}", why)
        self.assertIn("code 2", self.diff())
        bad.unlink()
        self.assertEqual(meros(self.three, "export"), "")

    def create(self):
        self.assertRegex(self.diff(), "(?s)create secret shop/page.*create /shop/web.*create /shop/blog/site.*code 1")
        self.apply()
        self.assertEqual(self.page(), "planted one")
        self.assertIn("nginx", shell("curl -sf 10.0.0.2:8001"))
        eventually(self.three, f"{MEROS} exec web -- sh -c 'echo QUIT | nc db 6379' | grep OK")
        meros(self.three, "job run fill")
        self.assertIn("bicycle", meros(self.three, "job run --image redis -- redis-cli -h db get order"))
        before = [tasks(self.three, app) for app in ("web", "db", "blog/site")]
        meros(self.one, "namespace update shop --allow host-network")
        self.apply("--prune")
        hidden = "except perhaps in hidden values, which `apply` always sends: secret shop/page"
        self.assertEqual(self.diff("--prune"), f"no differences, {hidden}\n")
        self.assertEqual([tasks(self.three, app) for app in ("web", "db", "blog/site")], before)

    def change_a_secret_with_its_app(self):
        self.write("z.yaml", OBJECTS.replace("planted", "replanted").replace("ntwo", "nthree"))
        self.write("a.yaml", WEB.replace("RELEASE: one", "RELEASE: two"))
        difference = self.diff()
        self.assertRegex(difference, r'(?s)update secret shop/page.*\+ +"three"')
        self.assertNotIn("planted", difference)
        self.apply()
        self.assertEqual(self.page(), "replanted two")
        self.write("z.yaml", OBJECTS.replace("planted", "unplanted"))
        self.apply()
        self.assertEqual(self.page(), "unplanted two")

    def export(self):
        for host in (self.three, self.one):
            text = meros(host, "export")
            for part in ("mode: single-writer", "id: /shop/web\n", "\nroutes:", "id: shop.later\n"):
                self.assertIn(part, text)
            self.assertNotRegex(text, "planted|backoffFactor|upgradeStrategy|historyLimit|meros-set|kind: route")
            self.assertEqual(meros(host, f"diff --strict -f {self.write('../all.yaml', text)}"), "no differences\n")
        self.assertIn("kind: namespace", text)

    def keep_namespaces_apart(self):
        where = "--constraint node.hostname==10.0.0.1 --network bridge"
        meros(self.one, f"app run --name web {where} --monitor 0s -e RELEASE=outside busybox sleep 99999")
        self.assertNotIn("10.0.0.2", meros(self.one, "exec web -- nslookup db.shop.marathon.meros.internal || :"))
        self.assertIn("RELEASE=outside", meros(self.one, "exec web -- env"))
        self.assertIn("RELEASE=two", meros(self.one, "-n shop exec web -- env"))
        self.assertEqual(meros(self.one, "apps -q -n default"), "/web\n")
        self.assert_refused(self.one, "app run -n shpo nginx", "no namespace shpo")
        meros(self.one, "job run --name outside --cron @yearly -- date")
        everything = self.write("../all.yaml", meros(self.one, "export"))
        meros(self.one, "context use admin@10.0.0.1 -n shop")
        self.assertEqual(meros(self.one, f"diff -f {everything}"), "no differences\n")
        self.assertEqual(meros(self.one, "apps -q").split(), ["/shop/blog/site", "/shop/db", "/shop/web"])
        self.assertRegex(self.one.run(f"MEROS_NAMESPACE=default {MEROS} tasks -q"), r"^web\S+\n$")

    def rename_and_try_a_canary(self):
        def apply(text, options=""):
            return meros(self.three, f"apply -f {self.write('../few.yaml', text)} --set few --prune --monitor 0s --timeout 1m {options}")

        def app(name, image="nginx", port="", more=""):
            mappings = f"[{{containerPort: 80, labels: {{{port and 'MEROS_PUBLISH: ' + port}}}}}]"
            return f"{{id: {name}, container: {{docker: {{image: {image}}}, portMappings: {mappings}}}, {more}}}"

        meros(self.one, f"apply -f {self.folder}/../team.yaml")
        apply(app("old", port="8002"))
        with self.assertRaisesRegex(AssertionError, "typo"):
            apply(app("new", image="typo"))
        self.assertIn("nginx", shell("curl -sf 10.0.0.1:8002"))
        route = "{kind: route, name: r, spec: {backends: [{app: next}], rules: [{domains: [r.shop.test]}]}}"
        apply(f"[{app('next', port='8002')}, {route}]")
        self.assertNotRegex(meros(self.three, "apps -q"), "old|new")
        eventually(self.three, "curl -sf 10.0.0.1:8002 && curl -sf -H 'Host: r.shop.test' 10.0.0.1")
        for _ in range(2):
            self.assertIn("waits for approval", apply(app("next", more="instances: 2, rollout: {steps: [1]}")))
        apply("[]")
        self.assertNotIn("next", meros(self.three, "apps -q"))

    def correct_mistakes(self):
        def apply(text, options=""):
            file = self.write("../few.yaml", text)
            return meros(self.three, f"apply -f {file} --set few --prune --monitor 0s {options or '--timeout 1m'}")

        app = "{id: %s, cmd: sleep 999, container: {docker: {image: busybox}}, taskKillGracePeriodSeconds: 0, %s}"
        config = "{kind: config, name: %s, spec: {text: x}}"
        uses = "env: {A: {secret: a}}, secrets: {a: {source: 'config:used'}}"
        with self.assertRaisesRegex(AssertionError, "nowhere"):
            apply(f"[{app % ('never', '')}, {{kind: backup, name: b, spec: {{destination: nowhere, volumes: [data]}}}}]")
        meros(self.three, "app run --name never --monitor 0s --stop-grace-period 0s busybox sleep 999")
        with self.assertRaisesRegex(AssertionError, "not as requested"):
            apply(app % ("user", "constraints: [[hostname, IS, typo]]"), "--timeout 2s")
        apply(f"[{app % ('user', uses)}, {app % ('again', '')}, {config % 'used'}, {config % 'again'}]")
        meros(self.three, "app remove again --yes")
        meros(self.three, "app run --name again --monitor 0s --stop-grace-period 0s busybox sleep 999")
        self.three.run(f"{MEROS} config remove again; echo mine | {MEROS} config create again -")
        apply(app % ("user", uses))
        self.assertEqual(meros(self.three, "config cat used"), "x")
        apply("[]")
        self.assertEqual(meros(self.three, "config cat again"), "mine\n")
        self.assertEqual(re.findall("again|never|user", meros(self.three, "apps -q")), ["again", "never"])
        self.three.run(f"{MEROS} app remove again never --yes; {MEROS} config remove again")

    def prune(self):
        meros(self.three, "network create by-hand")
        self.write("more.yaml", "{kind: network, name: by-hand}\n---\n{kind: network, name: moved}")
        self.apply()
        meros(self.three, f"apply --set other -f {self.write('../other.yaml', '{kind: network, name: moved}')}")
        self.assert_refused(self.three, f"apply -f {self.folder} --set prod --prune", "--recursive")
        shell(f"cd {self.folder}; rm -r data blog more.yaml")
        self.write("z.yaml", "{kind: secret, name: page}")
        self.apply("--prune")
        self.assertEqual(meros(self.three, "apps -q"), "/shop/web\n")
        self.assertNotRegex(meros(self.three, "jobs -q"), "fill|later")
        self.assertEqual(re.findall("name: (.*)", meros(self.three, "export configs networks network-rules")), ["by-hand", "moved"])
        self.assertIn("dump.rdb", meros(self.three, "volume export data - | tar t"))
        self.assertEqual(self.page(), "unplanted two")
        self.write("a.yaml", "{kind: network, name: last}")
        (self.folder / "z.yaml").unlink()
        self.apply("--prune --volumes")
        self.assertEqual(meros(self.three, "export volumes secrets apps"), "")

    def follow_the_readme(self):
        lines = re.findall(r"(?m)^meros (.*)", (ROOT / "README.md").read_text())
        self.assertGreater(len(lines), 4)
        meros(self.one, "image builder buildah")
        meros(self.one, "namespace update shop --allow build")
        # The stand-in has only one tag.
        printed = self.three.run(f"cd {ROOT}\n" + "\n".join(f"{MEROS} {line.replace(':1.29', ':latest')}" for line in lines))
        self.assertIn("Linux", printed)
        self.assertRegex(shell("curl -sf 10.0.0.1:8000 10.0.0.2:8088"), "(?s)Welcome to nginx.*Hello from")

    def run_a_command_of_a_stopped_project(self):
        compose = f"compose -f {ROOT}/examples/compose.yaml"
        meros(self.three, f"{compose} stop")
        self.assertNotIn("site", meros(self.three, "tasks -q"))
        self.assert_refused(self.three, f"{compose} run --rm visitor true </dev/null", "compose start web")
        meros(self.three, f"{compose} start web")
        script = "wget -qO- http://web:8000; echo $WORD $PWD; exit 7"
        printed = meros(self.three, f"{compose} run --rm -e WORD=in -w /tmp visitor sh -c '{script}' </dev/null || echo $?")
        self.assertEqual(printed, "Hello from site\nin /tmp\n7\n")
        self.assertEqual((tasks(self.three, "site/visitor"), meros(self.three, "job list site -q")), ({}, ""))
        self.assertIn("Hello", meros(self.three, f"{compose} run web cat /www/index.html </dev/null"))
        self.assert_refused(self.three, f"{compose} run web cat </etc/passwd", "no standard input")
        meros(self.three, f"{compose} start")
        self.assertEqual(len(tasks(self.three, "site/visitor")), 1)
