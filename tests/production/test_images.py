"""The cluster's registry, builds and `meros deploy`: three servers, and a member's machine that has no Docker."""

from __future__ import annotations

import base64
import hashlib
import http.client
import json
import os
import re
import shutil
import ssl
import subprocess
import tarfile
import unittest
import urllib.request
from pathlib import Path

from cluster import MEROS, PORT, SETUP, kill, wait_for, wait_until_ready
from hosts import CLIENT, shell
from load import Client
from test_hosts import OPTIONS as USUAL_OPTIONS
from test_hosts import WithDatabase
from test_setup import eventually, meros, tasks

IMAGES = Path(os.environ["MEROS_TEST_IMAGES"])
OPTIONS = f"{USUAL_OPTIONS} --agent-flag insecure-registries={CLIENT}:5000"
BLOBS = "/var/lib/meros/master/blobs-v1/sha256"
DOCKERFILE = f"""FROM {CLIENT}:5000/busybox AS base
RUN --mount=type=secret,id=key --mount=type=cache,target=/cache <<END
set -e
grep -q planted /run/secrets/key
head -c 8 /dev/urandom | md5sum >/slow-step
END
ARG GREETING
COPY . /www/
RUN echo $GREETING >/www/greeting && cp /slow-step /www/ && chown -R nobody /www
USER nobody
HEALTHCHECK --interval=1s CMD wget -q -O /dev/null http://127.0.0.1:8000/greeting && touch /tmp/checked
EXPOSE 8000
CMD ["httpd", "-f", "-p", "8000", "-h", "/www"]

FROM base AS other
RUN false
"""
COMPOSE = """
services:
  web:
    build: {context: web, target: base, args: [GREETING=hello], secrets: [key]}
    expose: [8000]
    volumes: ["./settings.txt:/www/settings.txt:ro", "./static:/www/static"]
    stop_grace_period: 0s
    restart: always
    deploy: {replicas: 2}
  db:
    image: postgres
    environment: {POSTGRES_PASSWORD: secret}
    volumes: ["./pgdata:/var/lib/postgresql/data"]
    restart: always
secrets:
  key: {file: key.txt}
x-meros-folders: {./static: send}
"""
SOURCES_COMPOSE = """
services:
  app:
    build: .
    volumes: [".:/app"]
    restart: always
    stop_grace_period: 0s
  worker:
    build: .
    restart: always
    stop_grace_period: 0s
  web:
    image: busybox
    command: httpd -f -p 8000 -h /www
    ports: ["8088:8000"]
    volumes: ["./media:/www:ro", "./package.json:/usr/local/etc/state.json"]
    restart: always
    stop_grace_period: 0s
"""
SOURCES_DOCKERFILE = f"""FROM {CLIENT}:5000/busybox
RUN mkdir -p /app/node_modules && echo as by npm ci >/app/node_modules/library
RUN mkdir /state && chown nobody /state
VOLUME /state
USER nobody
CMD sleep 999
"""

FILL_DISK = "fallocate -l $(($(df -B1 --output=avail /var/lib/meros | tail -1) - (40 << 20))) /var/lib/meros/full"


def digest_of(content):
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


class WithMember(WithDatabase):
    def set_up_team(self, options=""):
        """The third server runs no tasks, and the member sends everything there."""
        _, self.token = self.init(self.one, OPTIONS)
        self.two.enable(SETUP, f"{MEROS} join {self.token} {OPTIONS}")
        self.three.enable(SETUP, f"{MEROS} join {self.token} {OPTIONS} --no-tasks")
        for host in (self.two, self.three):
            wait_until_ready(host)
        self.laptop, self.folder = self.lan.add("laptop", 4), self.lan.folder / "site"
        self.tokens = {}
        for name in ("shop", "blog"):
            meros(self.one, f"namespace create {name} {options}")
            self.tokens[name] = meros(self.one, f"token create ci -n {name} --policy deployer").strip()
        self.folder.mkdir()
        self.authority = self.write("../certificates/ca.crt", self.one.run("cat /etc/meros/cluster/authority.pem"))
        self.use(self.three)

    def use(self, server):
        options = f"--master https://{server.address}:{PORT} --authority {self.authority} --token-file - -n shop"
        self.laptop.run(f"echo {self.tokens['shop']} | {MEROS} context set site {options}; {MEROS} context use site")

    def write(self, name, text):
        file = (self.folder / name).resolve()
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def member(self, line):
        """Returns both streams, which a failure shows too."""
        return self.laptop.run(f"cd {self.folder}; set -o pipefail; {{ {MEROS} {line}; }} 2>&1 | tee /dev/stderr")

    def serve_base_image(self, name="busybox"):
        storage = {"filesystem": {"rootdirectory": str(self.lan.folder / "registry")}}
        settings = {"version": 0.1, "storage": storage, "http": {"addr": f"{CLIENT}:5000"}}
        file = self.write("../registry.yml", json.dumps(settings))
        registry = subprocess.Popen(["docker-registry", "serve", file], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(registry.wait)
        self.addCleanup(registry.kill)
        target = f"docker://{CLIENT}:5000/{name}"
        eventually(self.laptop, f"skopeo copy --insecure-policy --dest-tls-verify=false docker-archive:{IMAGES}/{name}.tar {target}")

    def assert_member_is_refused(self, line, why):
        self.assertRegex(self.member(f"{line} || echo code $?"), f"(?s){why}.*code [12]")

    def assert_copies_are_equal(self, *hosts):
        wait_for("equal copies", lambda: len({host.run(f"cd {BLOBS} && sha256sum * || :") for host in hosts}) == 1)


class Registry(WithMember):
    def ask(self, method, path, body=b"", team="shop", headers=None, host=None):
        context = ssl.create_default_context(cafile=self.authority)
        connection = http.client.HTTPSConnection((host or self.three).address, PORT, context=context, timeout=60)
        credential = base64.b64encode(f"any:{self.tokens[team]}".encode()).decode() if team else None
        connection.request(method, path, body, {**(headers or {}), **({"Authorization": f"Basic {credential}"} if team else {})})
        answer = connection.getresponse()
        content = answer.read()
        connection.close()
        return answer.status, content, answer.headers

    def upload(self, content, team="shop"):
        return self.ask("POST", f"/v2/images/{team}/any/blobs/uploads/?digest={digest_of(content)}", content, team)[:2]

    @unittest.skipUnless(shutil.which("skopeo"), "needs skopeo")
    def test_pushed_images_are_pinned_kept_apart_repaired_and_collected(self):
        with self.logs_on_failure():
            self.set_up_team("--limit image-bytes:100m")
            self.push_and_pull_with_skopeo()
            self.keep_namespaces_apart()
            self.pin_and_roll_back()
            self.resume_verify_and_refuse_uploads()
            self.repair_damage()
            self.report_and_mend_a_loss()
            self.collect()

    def push_and_pull_with_skopeo(self):
        self.assertEqual(self.ask("GET", "/v2/", team=None)[0], 401)
        options = f"--cert-dir {self.authority.parent} --authfile {self.folder}/auth.json"
        registry = f"{self.three.address}:{PORT}"
        shell(f"echo {self.tokens['shop']} | skopeo login {options} -u any --password-stdin {registry}")
        copy = f"skopeo copy --insecure-policy --quiet --authfile {self.folder}/auth.json"
        shell(f"{copy} --dest-cert-dir {self.authority.parent} docker-archive:{IMAGES}/nginx.tar docker://{registry}/images/shop/web:1")
        shell(f"{copy} --src-cert-dir {self.authority.parent} docker://{registry}/images/shop/web:1 oci:{self.folder}/layout:1")
        self.assertIn("sent 0 of 1 layers", self.member("image push layout web:2"))
        self.assertEqual(json.loads(shell(f"skopeo list-tags {options} docker://{registry}/images/shop/web"))["Tags"], ["1", "2"])
        self.assertEqual(self.member("images -q").split(), ["meros.internal/shop/web:1", "meros.internal/shop/web:2"])
        self.shown = json.loads(self.member("image show web:1"))
        self.assertEqual(self.shown["config"]["config"]["StopSignal"], "SIGQUIT")

    def keep_namespaces_apart(self):
        layer = self.shown["manifest"]["layers"][0]["digest"]
        manifest = json.dumps(self.shown["manifest"]).encode()
        for method, path, body, expected in (
            ("GET", f"shop/web/blobs/{layer}", b"", 403),
            ("GET", f"blog/web/blobs/{layer}", b"", 404),
            ("GET", f"blog/web/manifests/{self.shown['digest']}", b"", 404),
            ("POST", f"blog/web/blobs/uploads/?mount={layer}&from=images/shop/web", b"", 202),
            ("PUT", "blog/web/manifests/1", manifest, 400),
            ("PUT", "shop/web/manifests/1", manifest, 403),
        ):
            self.assertEqual(self.ask(method, f"/v2/images/{path}", body, "blog")[0], expected, path)
        self.assertEqual(self.ask("GET", f"/blobs/{layer[7:]}", team="blog")[0], 403)
        self.assertEqual(self.ask("PUT", f"/objects/blobs/{layer[7:]}?namespace=blog", b"{}", "blog")[0], 403)
        for command in ("app run -n blog --name web", "job run -n blog --image"):
            self.assert_refused(self.one, f"{command} meros.internal/shop/web:1", "blog has no right to the image")
        self.assert_member_is_refused("app run meros.internal/shop/typo", "has no image typo:latest")

    def builds(self, app="web"):
        """What the instances of the app run."""
        has_nginx = "sh -c 'test -e /usr/sbin/nginx && echo nginx || echo busybox'"
        return [self.member(f"exec {task} -- {has_nginx}").strip() for task in tasks(self.one, f"shop/{app}")]

    def pin_and_roll_back(self):
        name = "meros.internal/shop/web:1"
        self.member(f"app run --name web --monitor 0s --stop-grace-period 0s {name} sleep 99999")
        self.member(f"image push {IMAGES}/busybox.tar web:1")
        self.assertIn("busybox", self.member(f"job run --image {name} -- sh -c 'test -e /usr/sbin/nginx || echo busybox'"))
        self.write("web.yaml", self.member("export"))
        self.member("diff -f web.yaml")
        self.member("app scale web=3 --monitor 0s")
        self.assertEqual(self.builds(), ["nginx"] * 3)
        self.member(f"app update web --image {name} --monitor 0s")
        self.assertEqual(self.builds(), ["busybox"] * 3)
        self.member("image remove web:1 web:2")
        self.member("image prune --older-than 0s")
        self.member("app rollback web --monitor 0s")
        self.assertEqual(self.builds(), ["nginx"] * 3)
        self.member(f"image push {IMAGES}/nginx.tar pulled:1")
        self.member("app run --name pulled --pull always --monitor 0s --stop-grace-period 0s meros.internal/shop/pulled:1 sleep 99999")
        for image, change in (("busybox", "restart pulled"), ("nginx", "update pulled --env BUILD=3")):
            self.member(f"image push {IMAGES}/{image}.tar pulled:1")
            self.member(f"app {change} --monitor 0s")
            self.assertEqual(self.builds("pulled"), [image])
        self.member("app remove pulled")
        self.member("image remove pulled:1")

    def resume_verify_and_refuse_uploads(self):
        content = os.urandom(3 << 20)
        location = self.ask("POST", "/v2/images/shop/any/blobs/uploads/")[2]["Location"]
        self.assertEqual(self.ask("PATCH", location, content[:1000])[0], 202)
        kill(self.three, "master")
        self.assertEqual(wait_for("the upload", lambda: self.progress(location)), "0-999")
        self.assertEqual(self.ask("PATCH", location, content[5:], headers={"Content-Range": "5-"})[0], 416)
        eventually(self.laptop, f"{MEROS} images")
        self.assertEqual(self.ask("PUT", f"{location}?digest={digest_of(content)}", content[1000:])[0], 201)
        path = f"/v2/images/shop/other/blobs/{digest_of(content)}"
        self.assertEqual(self.ask("GET", path, headers={"Range": "bytes=7-"}, host=self.one)[:2], (206, content[7:]))
        self.assertEqual(self.ask("POST", f"/v2/images/shop/any/blobs/uploads/?digest={digest_of(b'a')}", b"b")[0], 400)
        # No byte of this layer is ever sent.
        huge = self.ask("POST", f"/v2/images/shop/any/blobs/uploads/?digest={digest_of(b'a')}", headers={"Content-Length": str(33 << 30)})
        self.assertIn(b"a layer or file can have at most", huge[1])
        self.save_image("large.tar", os.urandom(101 << 20))
        self.assert_member_is_refused("image push large.tar large", "limit image-bytes")
        self.three.run(FILL_DISK)
        self.save_image("beside.tar", os.urandom(17 << 20))
        self.member("image push beside.tar beside")
        self.three.run("rm /var/lib/meros/full")
        self.member("image remove beside")
        for host in (self.one, self.two):
            host.run(FILL_DISK)
        self.assertRegex(self.upload(b"new")[1], b"too few servers.*nearly full")
        self.member("secret create still-works </etc/hostname")
        for host in (self.one, self.two):
            host.run("rm /var/lib/meros/full")
        self.assertEqual(self.upload(b"new")[0], 201)

    def progress(self, location):
        try:
            return self.ask("GET", location)[2]["Range"]
        except OSError:
            return None

    def save_image(self, name, layer):
        files = {
            "layer": layer,
            "config": json.dumps({"rootfs": {"diff_ids": [digest_of(layer)]}}).encode(),
            "manifest.json": b'[{"Config": "config", "Layers": ["layer"]}]',
        }
        with tarfile.open(self.folder / name, "w") as archive:
            for member, content in files.items():
                (self.folder / member).write_bytes(content)
                archive.add(self.folder / member, member)

    def repair_damage(self):
        layer = self.shown["manifest"]["layers"][0]["digest"]
        self.assert_copies_are_equal(self.one, self.two, self.three)
        self.two.run(f"printf damage | dd of={BLOBS}/{layer[7:]} bs=1 seek=100 conv=notrunc 2>&1")
        with self.assertRaises((http.client.HTTPException, OSError)):
            self.ask("GET", f"/v2/images/shop/web/blobs/{layer}", host=self.two)
        self.assertEqual(digest_of(self.ask("GET", f"/v2/images/shop/web/blobs/{layer}", host=self.two)[1]), layer)

    def report_and_mend_a_loss(self):
        layer = os.urandom(20 << 20)
        self.save_image("data.tar", layer)
        self.member("image push data.tar data")
        self.assert_copies_are_equal(self.one, self.two, self.three)
        for host in (self.one, self.two, self.three):
            host.run(f"rm {BLOBS}/{digest_of(layer)[7:]}")
        self.assertRegex(self.member("status || :"), "shop/data:latest +image +lost")
        self.assertIn("sent 1 of 1 layers", self.member("image push data.tar data"))
        self.assertNotIn("shop/data", self.member("status || :"))

    def collect(self):
        self.member("app remove web --yes")
        self.member("image remove data")
        for job in self.member("job list -q").split():
            self.member(f"job remove {job}")
        self.assertIn("in 0 layers", self.member("image prune"))
        self.member("image prune --older-than 0s")
        for host in (self.one, self.two, self.three):
            eventually(host, f"[ -z \"$(ls {BLOBS})\" ]")


@unittest.skipUnless((IMAGES / "buildah.tar").exists() and shutil.which("skopeo"), "needs Buildah and skopeo")
class Deploy(WithMember):
    def test_a_project_is_deployed_changed_and_rolled_back_and_outlasts_the_server_that_took_it(self):
        with self.logs_on_failure():
            self.set_up_team()
            self.serve_base_image()
            self.refuse_what_cannot_work()
            self.deploy_first()
            visitors = Client(20, lambda _: self.page("greeting"))
            self.addCleanup(visitors.stop)
            self.change_and_roll_back()
            self.lose_the_server()
            visitors.stop()
            self.assertEqual(visitors.failures(0), [])
            self.deploy_a_dockerfile_alone()
            self.build_from_mounted_sources()
            self.keep_what_services_write()
            self.leave_the_release_alone()
            self.pin_a_tag_of_another_registry()
            self.build_with_the_hosts_program()

    def page(self, name):
        request = urllib.request.Request(f"http://{self.one.address}/{name}", headers={"Host": "www.shop.test"})
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10) as answer:
            return answer.read().decode().strip()

    def deploy(self, options=""):
        return self.member(f"deploy --monitor 0s --timeout 3m {options}")

    def refuse_what_cannot_work(self):
        files = {"compose.yaml": COMPOSE, "web/Dockerfile": DOCKERFILE, "web/index.html": "one", "key.txt": "planted"}
        files |= {"web/.dockerignore": "*.env\n", "web/private.env": "x", "settings.txt": "blue", "static/a.css": "a"}
        files |= {".gitignore": "*.local\nmodules\n", "static/key.local": "k", "static/modules/b.css": "b"}
        for name, text in files.items():
            self.write(name, text)
        meros(self.one, "image builder buildah")
        meros(self.one, "domain grant shop.test shop")
        for line in ("deploy", "deploy --dry-run", "deploy web --dry-run"):
            self.assert_member_is_refused(line, "privilege build.*--allow build")
        meros(self.one, "namespace update shop --allow build --ports 8088")
        self.assertRegex(self.deploy("--dry-run"), r"(?s)pgdata becomes the volume.*build meros.internal/shop/site-web.*/shop/site/db")
        self.assert_member_is_refused("build web -t web --secret id=key,src=key.txt", "RUN false.*has failed")
        self.write("slow/Dockerfile", "FROM busybox\nRUN echo has-$((1 + 1))-begun; sleep 999")
        build = f"cd {self.folder}; {MEROS} build slow --secret id=key,src=key.txt >slow.log 2>&1 &"
        self.laptop.run(f"{build} until grep -q has-2-begun slow.log; do kill -0 $!; sleep 0.2; done; kill $!; wait $! || [ $? = 143 ]")
        left = [self.member(f"{noun} list -q") for noun in ("app", "job", "secret", "image")]
        self.assertEqual(left, [""] * 4)
        self.assert_member_is_refused("deploy web --dry-run --domain other.test", "other.test")
        self.write("../taken.yaml", "services: {admin: {image: nginx, ports: ['5050:80'], restart: always}}")
        self.assert_refused(self.one, f"deploy -f {self.lan.folder}/taken.yaml --dry-run", "port 5050.* is taken")
        self.write("layered/Dockerfile", "FROM shop-base:latest")
        self.write("layered.yaml", "services: {base: {build: slow, image: shop-base, pull_policy: build}, top: {build: layered}}")
        self.assert_member_is_refused("deploy -f layered.yaml --dry-run", "the image of another service: shop-base")
        self.write("socket.yaml", "services: {proxy: {image: nginx, volumes: ['/var/run/docker.sock:/docker.sock']}}")
        self.assert_member_is_refused("deploy -f socket.yaml --dry-run", "no agent has a Docker daemon")

    def deploy_first(self):
        self.assertRegex(self.deploy("--domain www.shop.test"), "/shop/site/web is at https?://www.shop.test")
        self.assertEqual([self.page(it) for it in ("", "greeting", "settings.txt", "static/a.css")], ["one", "hello", "blue", "a"])
        self.assertEqual(self.member("compose exec -T web ls /www/static").split(), ["a.css", "key.local"])
        inside = "sh -c 'ls /tmp/checked; ls -A /www; ls /run/secrets; echo x >/www/static/new && echo written'"
        found = set(self.member(f"compose exec -T web {inside}").split())
        self.assertEqual(found & {"/tmp/checked", "private.env", "key", "written"}, {"/tmp/checked", "written"})
        create = "PGPASSWORD=secret psql -U postgres -h 127.0.0.1 -c 'create table orders as select 7'"
        eventually(self.one, f'{MEROS} exec shop/site/db -- sh -c "{create}"')
        self.slow_step = self.page("slow-step")

    def change_and_roll_back(self):
        before = tasks(self.one, "shop/site/web"), tasks(self.one, "shop/site/db")
        self.laptop.run(f"touch {self.folder}/web/* {self.folder}/settings.txt")
        self.write("pgdata/notes.txt", "this doesn't make it a folder that is sent")
        self.assertNotIn("building", self.deploy())
        self.member("compose up --monitor 0s")
        self.assertEqual((tasks(self.one, "shop/site/web"), tasks(self.one, "shop/site/db")), before)
        self.write("web/index.html", "two")
        self.write("settings.txt", "green")
        self.deploy()
        self.assertEqual([self.page(it) for it in ("", "settings.txt", "slow-step")], ["two", "green", self.slow_step])
        self.assertEqual(self.member("compose run --rm --no-deps web cat /www/index.html /www/settings.txt </dev/null")[-8:], "twogreen")
        self.member("image prune --older-than 0s")
        self.member("app rollback site/web --monitor 0s")
        self.assertEqual([self.page(it) for it in ("", "settings.txt")], ["one", "blue"])
        self.assertEqual(tasks(self.one, "shop/site/db"), before[1])

    def lose_the_server(self):
        self.write("web/index.html", "three")
        self.member("compose build")
        self.three.reimage()
        self.use(self.one)
        self.assertNotIn("building", self.deploy())
        self.assertEqual(self.page(""), "three")
        wait_until_ready(self.three)
        self.assert_copies_are_equal(self.one, self.two, self.three)
        self.assertIn("7", self.member("compose exec -T db psql -U postgres -c 'select * from orders'"))

    def deploy_a_dockerfile_alone(self):
        self.write("api/Dockerfile", f"FROM {CLIENT}:5000/busybox\r\nCOPY start /\r\nEXPOSE 8000\r\nCMD sh /start\r\n")
        self.write("api/start", "echo $WORD one >/tmp/index.html; exec httpd -f -p 8000 -h /tmp")
        address = re.search("/shop/api is at (.*)", self.deploy("api -- --env WORD=kept --stop-grace-period 0s"))[1]
        self.assertEqual(eventually(self.laptop, f"curl -sf {address}"), "kept one\n")
        self.write("api/start", "echo the port is taken; exit 3")
        self.assert_member_is_refused("deploy api", "the port is taken")
        self.assertEqual(self.laptop.run(f"curl -sf {address}"), "kept one\n")
        self.write("api/start", "sleep 5; echo no database; exit 3")
        self.assert_member_is_refused("deploy api", "(?s)no database.*failed")
        self.write("api/start", "sleep 2; echo $WORD two >/tmp/index.html; exec httpd -f -p 8000 -h /tmp")
        address = re.search("/shop/api is at (.*)", self.deploy("api"))[1]
        self.assertEqual(self.laptop.run(f"curl -sf {address}"), "kept two\n")
        self.write("api/Dockerfile", f"FROM {CLIENT}:5000/busybox\nEXPOSE 7000\nCMD httpd -f -p 7000")
        self.assert_member_is_refused("deploy api", "port 8000, which the image no longer exposes")
        self.assertEqual(eventually(self.laptop, f"curl -sf {address}"), "kept two\n")

    def build_from_mounted_sources(self):
        steps = "RUN --mount=target=/sources cp /sources/word /word"
        self.write("mounted/Dockerfile", f"FROM {CLIENT}:5000/busybox\n{steps}\n")
        for word in ("one", "two"):
            self.write("mounted/word", f"{word}\n")
            self.member("build mounted --tag mounted:1")
        self.assertIn("two\n", self.member("job run --image meros.internal/shop/mounted:1 -- cat /word"))

    def keep_what_services_write(self):
        files = {"compose.yaml": SOURCES_COMPOSE, "Dockerfile": SOURCES_DOCKERFILE, ".dockerignore": "*", "package.json": "{}"}
        files |= {".gitignore": "node_modules\nmedia\n", "node_modules/own": "x", "media/own": "x", "main.js": "one", "old.js": "x"}
        for name, text in files.items():
            self.write(f"blog/{name}", text)
        self.assertEqual(re.findall(r"\. is merged into the volume blog_dir|building", self.deploy("blog"))[1:], ["building"])
        self.assertEqual(self.member("exec blog/worker -- cat /app/node_modules/library"), "as by npm ci\n")
        self.member("exec blog/app -- sh -c 'echo picture >/app/media/upload && echo row >/app/rows && echo kept >/state/a'")
        self.write("blog/main.js", "two")
        (self.folder / "blog/old.js").unlink()
        self.deploy("blog")
        look = "exec blog/app -- sh -c 'cd /app; cat /state/a rows node_modules/* media/* main.js; echo; echo *.js'"
        self.assertEqual(self.member(look), "kept\nrow\nas by npm ci\npicture\ntwo\nmain.js\n")
        self.assertEqual(eventually(self.laptop, f"curl -sf {self.two.address}:8088/upload"), "picture\n")
        self.member("app rollback blog/app --monitor 0s")
        self.assertEqual(self.member(look), "kept\nrow\nas by npm ci\npicture\none\nmain.js old.js\n")
        self.assertIn("picture", self.member("compose -f blog/compose.yaml run --rm app cat /app/media/upload </dev/null"))
        self.keep_own_files()
        self.member("compose -f blog/compose.yaml down --volumes")
        self.assertNotIn("blog", self.member("volume list -q"))

        # The admin's project has a path that no host has yet.
        service = {"image": "busybox", "command": "sh -c 'echo started >>/data/log; exec sleep 999'", "restart": "always"}
        service |= {"volumes": ["/var/lib/notes/data:/data"], "stop_grace_period": "0s"}
        file = self.write("notes/compose.yaml", json.dumps({"services": {"notes": service}}))
        self.assertIn("is a path of the host where it is first used", meros(self.one, f"deploy -f {file} --monitor 0s 2>&1"))
        for _ in range(3):
            meros(self.one, "app restart notes/notes --monitor 0s")
        logs = [it.run("cat /var/lib/notes/data/log 2>/dev/null || true") for it in (self.one, self.two, self.three)]
        self.assertEqual(sorted(logs), ["", "", "started\n" * 4])

    def leave_the_release_alone(self):
        """Neither `compose run` nor a deployment that fails changes what runs."""

        def write(word, migration):
            common = {"stop_grace_period": "0s", "secrets": ["key"]}
            services = {
                "db": {"image": "busybox", "command": "sleep 999", "environment": {"WORD": word}, **common},
                "migrate": {"build": "image", "command": migration},
                "web": {"build": "image", "command": "sleep 999", "volumes": ["./app:/app"], **common},
            }
            conditions = {"db": "service_started", "migrate": "service_completed_successfully"}
            services["web"]["depends_on"] = {name: {"condition": condition} for name, condition in conditions.items()}
            files = {"compose.yaml": json.dumps({"services": services, "secrets": {"key": {"file": "key"}}}), "key": word, "app/word": word}
            for name, text in (files | {"image/Dockerfile": f"FROM {CLIENT}:5000/busybox\nCOPY word /", "image/word": word}).items():
                self.write(f"live/{name}", text)

        def release():
            files = self.member("exec live/web -- cat /word /app/word /run/secrets/key")
            return files, self.member("job run --image meros.internal/shop/live-web -- cat /word")[-3:], tasks(self.one, "shop/live/db")

        write("one", "true")
        self.deploy("live")
        before = release()
        self.assertEqual(before[:2], ("oneoneone", "one"))
        write("two", "false")
        run = "compose -f live/compose.yaml run --rm web cat /word /app/word /run/secrets/key </dev/null"
        self.assertEqual(self.member(run)[-9:], "twooneone")
        self.assertEqual(release(), before)
        self.assert_member_is_refused("deploy live --monitor 0s", "migrate failed")
        self.assertEqual(self.member("job run --image meros.internal/shop/live-web -- cat /word")[-3:], "one")
        write("two", "true")
        self.deploy("live")
        self.assertEqual(release()[:2], ("twotwotwo", "two"))
        self.assertNotRegex(self.member("image list"), r"/live-\S+:candidate")
        self.member("compose -f live/compose.yaml down --volumes")

    def keep_own_files(self):
        def restarts(before):
            return (found := tasks(self.laptop, "blog/web")) and found.keys() != before.keys()

        self.member("exec blog/web -- sh -c 'echo row >/db.sqlite && echo own >/usr/local/etc/state.json && rm /bin/vi'")
        for _ in range(2):
            before = tasks(self.laptop, "blog/web")
            self.member(f"task kill {next(iter(before))}")
            wait_for("its restart", lambda before=before: restarts(before))
            look = "cat /db.sqlite /usr/local/etc/state.json; ! test -e /bin/vi"
            self.assertEqual(eventually(self.laptop, f"{MEROS} exec blog/web -- sh -c '{look}'"), "row\nown\n")
        self.decline_a_drain("blog/web")
        self.assertIn("without what the present ones have written", self.member("app restart blog/web --monitor 0s 2>&1"))
        self.assertEqual(self.member("exec blog/web -- sh -c 'test ! -e /db.sqlite && cat /usr/local/etc/state.json'"), "{}")

    def decline_a_drain(self, app):
        before = tasks(self.laptop, app)
        (host,) = before.values()
        printed = self.one.run(f"echo n | script -qc '{MEROS} agent drain {host}' /dev/null")
        self.assertRegex(printed, f"(?s)discards what .*/shop/{app}.* outside named volumes.*nothing was changed")
        self.assertEqual(tasks(self.laptop, app), before)

    def pin_a_tag_of_another_registry(self):
        def move_tag(source):
            target = f"docker://{CLIENT}:5000/tool:1"
            self.laptop.run(f"skopeo copy --insecure-policy --dest-tls-verify=false docker-archive:{IMAGES}/{source}.tar {target}")

        def has_redis():
            return [bool(meros(self.one, f"exec {it} -- sh -c 'command -v redis-server || :'")) for it in tasks(self.one, "tools/tool")]

        def deploy(hosts, options=""):
            service = {"image": f"{CLIENT}:5000/tool:1", "entrypoint": "sleep 999", "stop_grace_period": "0s", "restart": "always"}
            service["deploy"] = {"replicas": hosts, "placement": {"max_replicas_per_node": 1}, "update_config": {"order": "stop-first"}}
            file = self.write("tools/compose.yaml", json.dumps({"services": {"tool": service}}))
            meros(self.one, f"deploy -f {file} --monitor 0s --timeout 2m {options}")

        move_tag("busybox")
        deploy(1)
        move_tag("redis")
        deploy(2)
        self.assertEqual(has_redis(), [False, False])
        deploy(2, "--pull")
        self.assertEqual(has_redis(), [True, True])
        self.keep_a_volume_of_its_image()
        meros(self.one, "app rollback tools/tool --monitor 0s")
        self.assertEqual(has_redis(), [False, False])
        meros(self.one, f"app update tools/tool --image {CLIENT}:5000/tool:1 --monitor 0s")
        self.assertEqual(has_redis(), [True, True])

    def keep_a_volume_of_its_image(self):
        for word, command in (("one", "set order bicycle"), ("two", "get order")):
            service = {"image": f"{CLIENT}:5000/tool:1", "environment": {"WORD": word}, "restart": "always"}
            file = self.write("cache/compose.yaml", json.dumps({"services": {"redis": service}}))
            meros(self.one, f"deploy -f {file} --monitor 0s")
            answer = eventually(self.one, f"{MEROS} exec cache/redis -- redis-cli {command}")
        self.assertEqual(answer, "bicycle\n")

    def build_with_the_hosts_program(self):
        prefix = IMAGES.parent / "buildah"
        for host in (self.one, self.two):
            host.run(f"""mount -t tmpfs -o mode=755 bin /usr/local/bin; ln -s {prefix}/bin/buildah /usr/local/bin
                mkdir -p /etc/containers; cp {prefix}/etc/containers/policy.json /etc/containers
                printf '[[registry]]\\nlocation = "{CLIENT}:5000"\\ninsecure = true\\n' >/etc/containers/registries.conf
                printf '[engine]\\nhelper_binaries_dir = ["/usr/local/bin"]\\n' >/etc/containers/containers.conf
                ln -s /bin/true /usr/local/bin/netavark""")
        steps = "RUN id -u >/builder && chown nobody /builder\nCMD sleep 999"
        folder = self.write("own/Dockerfile", f"FROM {CLIENT}:5000/busybox\n{steps}").parent
        meros(self.one, "image builder host")
        self.assert_member_is_refused("deploy own", "--allow host")
        meros(self.one, f"deploy {folder} --monitor 0s")
        self.assertEqual(meros(self.one, "exec own -- sh -c 'cat /builder; stat -c %U /builder'"), "0\nnobody\n")
